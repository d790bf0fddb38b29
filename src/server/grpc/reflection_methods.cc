// grpc.reflection.v1 and v1alpha: describes all services to tools that have no .proto files.
#include <google/protobuf/descriptor.h>
#include <google/protobuf/descriptor.pb.h>
#include <grpc/reflection/v1/reflection.pb.h>
#include <grpc/reflection/v1alpha/reflection.pb.h>

#include <memory>
#include <set>
#include <string>

#include "server/grpc/answer.h"
#include "server/grpc/services.h"

namespace flux::server::grpc {
namespace {

// Both versions have the same messages.
namespace reflection = ::grpc::reflection::v1;
using google::protobuf::DescriptorPool;
using google::protobuf::FileDescriptor;
using reflection::ServerReflectionRequest;
using reflection::ServerReflectionResponse;

// Strangers may ask, so they may not send much.
constexpr size_t kReflectionBytesMax = 16_KiB;

void add_with_imports(const FileDescriptor& file, std::set<std::string>& known,
                      reflection::FileDescriptorResponse& response) {
  if (!known.insert(file.name()).second) return;
  google::protobuf::FileDescriptorProto description;
  file.CopyTo(&description);
  response.add_file_descriptor_proto(description.SerializeAsString());
  for (int i = 0; i < file.dependency_count(); ++i) add_with_imports(*file.dependency(i), known, response);
}

class Reflection final : public rpc::Receiver {
 public:
  Reflection(rpc::Call& call, std::shared_ptr<const std::set<std::string>> services)
      : call_(call), services_(std::move(services)) {}

  void on_message(std::string_view message) override {
    ServerReflectionRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      return fail(call_, Status(ErrorCode::kInvalidArgument, "the message is not a ServerReflectionRequest"));
    }
    ServerReflectionResponse response;
    response.set_valid_host(request.host());
    *response.mutable_original_request() = request;
    answer_to(request, response);
    send(call_, response);
  }
  void on_end() override { call_.finish(); }

 private:
  void answer_to(const ServerReflectionRequest& request, ServerReflectionResponse& response) const {
    const DescriptorPool& pool = *DescriptorPool::generated_pool();
    const FileDescriptor* file = nullptr;
    switch (request.message_request_case()) {
      case ServerReflectionRequest::kListServices:
        for (const std::string& name : *services_) {
          response.mutable_list_services_response()->add_service()->set_name(name);
        }
        return;
      case ServerReflectionRequest::kFileByFilename:
        file = pool.FindFileByName(request.file_by_filename());
        break;
      case ServerReflectionRequest::kFileContainingSymbol:
        file = pool.FindFileContainingSymbol(request.file_containing_symbol());
        break;
      default:  // the messages of the services have no extensions
        break;
    }
    if (file != nullptr) {
      std::set<std::string> known;
      return add_with_imports(*file, known, *response.mutable_file_descriptor_response());
    }
    response.mutable_error_response()->set_error_code(5);  // NOT_FOUND
    response.mutable_error_response()->set_error_message("there is nothing of this name");
  }

  rpc::Call& call_;  // owns this object
  const std::shared_ptr<const std::set<std::string>> services_;
};

}  // namespace

void add_reflection_methods(Methods& methods) {
  // The linker would drop these descriptions if nothing named them.
  const std::string versions[] = {
      ServerReflectionRequest::descriptor()->file()->package(),
      ::grpc::reflection::v1alpha::ServerReflectionRequest::descriptor()->file()->package()};
  const auto services = std::make_shared<std::set<std::string>>();
  for (const std::string& version : versions) {
    methods.add(
        "/" + version + ".ServerReflection/ServerReflectionInfo", {kNoLogin, kNoLine, kAddsNothing},
        rpc::Method{.take = nullptr,
                    .receive = [services](rpc::Call& call) { return std::make_unique<Reflection>(call, services); },
                    .bytes_max = kReflectionBytesMax});
  }
  for (const auto& [path, ignored] : methods.all()) services->insert(path.substr(1, path.rfind('/') - 1));
}

}  // namespace flux::server::grpc
