// Goal: calls reach an instance that works, run at most once, and nothing that an upstream sends harms the gateway.
#include <google/protobuf/any.pb.h>
#include <grpc/reflection/v1/reflection.pb.h>
#include <gtest/gtest.h>

#include "rpc/testing/loopback.h"
#include "upstream/invoker.h"
#include "upstream/testing/sample.h"

namespace flux::upstream {
namespace {

using rpc::testing::answer_text;
using server::http::Response;

TEST(Schema, refuses_hostile_descriptors) {
  std::string many;
  for (int i = 0; i <= Schema::kFilesMax; ++i) many += fmt::format("file {{ name: '{}' }}", i);
  const std::string hostile[] = {
      many,
      "file { name: 'a' dependency: 'b' } file { name: 'b' dependency: 'a' }",
      "file { name: 'a' message_type { name: '" + std::string(600, 'M') + "' } }",
      "file { name: 'a' message_type { name: 'M' field { name: 'f' number: 1 type_name: 'Missing' } } }",
      "file { name: 'a' options { uninterpreted_option { aggregate_value: 'a{a{' } } }",
      "file { name: 'a' package: 'google' message_type { name: 'protobuf' nested_type { name: 'Any' } } }",
  };
  for (const std::string& text : hostile) EXPECT_FALSE(Schema::build(testing::files_of(text)).ok()) << text;
}

TEST(Schema, takes_files_that_declare_no_imports) {
  google::protobuf::FileDescriptorSet files = testing::sample_files();
  for (auto& file : *files.mutable_file()) file.clear_dependency();
  EXPECT_TRUE(Schema::build(files).ok());
  files.mutable_file()->SwapElements(0, 1);
  EXPECT_TRUE(Schema::build(files).ok());
}

TEST(Schema, translates_valid_messages_only) {
  const auto schema = Schema::build(testing::sample_files()).value();
  const Method& method = schema->find_service("t.S")->at("Echo");
  const std::string json = R"({"n":"9007199254740993","any":{"@type":"type.googleapis.com/t.M","list":[1,2]},)"
                           R"("value":{"a":[null,"b"]},"time":"2020-01-02T03:04:05Z"})";
  EXPECT_EQ(*schema->response_to_json(method, *schema->request_from_json(method, json)), json);
  for (const char* wrong : {"{", "[]", "1", R"({"x":1})", R"({"n":"a"})"}) {
    EXPECT_FALSE(schema->request_from_json(method, wrong).ok()) << wrong;
  }
  const std::string deep = "{\"value\":" + std::string(1000, '[') + std::string(1000, ']') + "}";
  EXPECT_FALSE(schema->request_from_json(method, deep).ok());
  google::protobuf::Any any;
  any.set_type_url("type.googleapis.com/google.protobuf.Any");
  for (int i = 0; i < 100; ++i) any.set_value(any.SerializeAsString());
  any.clear_type_url();  // now it is a t.M
  const std::string malformed[] = {"\x08", "\x12\x05z", "\x1a\x0b" + std::string(11, '\xff'), any.SerializeAsString()};
  for (const std::string& bytes : malformed) EXPECT_FALSE(schema->response_to_json(method, bytes).ok());
}

TEST(Schema, translates_the_messages_of_editions) {
  google::protobuf::FileDescriptorSet files = testing::files_of(R"(
    file { name: "google/protobuf/go_features.proto" package: "pb" message_type { name: "GoFeatures" }
      extension { name: "go" number: 1002 extendee: ".google.protobuf.FeatureSet" type_name: ".pb.GoFeatures" } }
    file { name: "e" package: "t" syntax: "editions" dependency: "google/protobuf/go_features.proto"
      enum_type { name: "E" value { name: "A" number: 0 } value { name: "B" number: 1 } }
      message_type { name: "M"
        field { name: "n" number: 1 type: TYPE_INT32 default_value: "7" }
        field { name: "list" number: 2 type: TYPE_INT32 label: LABEL_REPEATED }
        field { name: "delimited" number: 3 type: TYPE_MESSAGE type_name: ".t.M" }
        field { name: "old" number: 4 type: TYPE_MESSAGE type_name: ".t.Old" } }
      service { name: "S" method { name: "Echo" input_type: "M" output_type: "M" } } }
    file { name: "o" package: "t" syntax: "proto3"
      message_type { name: "Old" oneof_decl { name: "_s" }
        field { name: "s" number: 1 type: TYPE_STRING oneof_index: 0 proto3_optional: true } } })");
  files.mutable_file(1)->add_dependency("o");
  auto& delimited = *files.mutable_file(1)->mutable_message_type(0)->mutable_field(2);
  delimited.mutable_options()->mutable_unknown_fields()->AddLengthDelimited(21, "\x28\x02");
  const auto schema = Schema::build(files).value();
  const Method& method = schema->find_service("t.S")->at("Echo");
  const std::string json = R"({"n":0,"list":[1,2],"old":{"s":""}})";
  EXPECT_EQ(*schema->response_to_json(method, *schema->request_from_json(method, json)), json);
  EXPECT_EQ(*schema->response_to_json(method, "\x12\x02\x01\x02"), R"({"list":[1,2]})") << "lists are packed";
  EXPECT_FALSE(schema->request_from_json(method, R"({"delimited":{"n":1}})").ok());
}

class InvokerTest : public ::testing::Test {
 protected:
  InvokerTest() {
    rpc::Methods methods;
    // Sends one file at a time, so that the client has to ask for imports.
    methods["/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"].take = [this](const rpc::CallPtr& call,
                                                                                            std::string_view bytes) {
      grpc::reflection::v1::ServerReflectionRequest request;
      grpc::reflection::v1::ServerReflectionResponse response;
      request.ParseFromString(std::string(bytes));
      if (request.has_list_services()) {
        response.mutable_list_services_response()->add_service()->set_name("t.S");
      } else {
        response.mutable_file_descriptor_response()->add_file_descriptor_proto(
            files.file(request.has_file_by_filename()).SerializeAsString());
      }
      answer_text(*call, response.SerializeAsString());
    };
    methods["/t.S/Echo"].take = methods["/t.S/New"].take = [this](const rpc::CallPtr& call, std::string_view request) {
      ++calls;
      code == rpc::Code::kOk ? answer_text(*call, request) : call->finish({.code = code});
    };
    methods["/t.S/Down"].take = [this](const rpc::CallPtr& call, std::string_view) { stream = call; };
    net.serve(std::move(methods));
  }

  // Returns the HTTP status; 0 if there is no response yet.
  int post(const std::string& method) {
    last = {.status = 0};
    invoker.call({.path = "/rpc/t.S/" + method}, [this](Response response) { last = std::move(response); });
    net.run();
    return last.status;
  }
  void add_instances() { invoker.set_services({{"u", {{"h", 1}, {"h", 2}}}}); }

  rpc::testing::Loopback net;
  google::protobuf::FileDescriptorSet files = testing::sample_files();
  rpc::Code code = rpc::Code::kOk;
  int calls = 0;
  rpc::CallPtr stream;
  Invoker invoker{net.loop, {.to_nodes = net.transport(), .to_others = net.transport()}};
  Response last;
};

TEST_F(InvokerTest, an_unknown_method_waits_for_a_new_reflection) {
  net.closed_ports = {1, 2};
  add_instances();
  EXPECT_EQ(post("Echo"), 503);
  net.closed_ports = {1};
  net.run(Millis(1'000));
  EXPECT_EQ(post("Echo"), 200);
  EXPECT_EQ(post("Up"), 501);
  EXPECT_EQ(post("New"), 404);
  files.mutable_file(0)->mutable_service(0)->mutable_method(0)->set_name("New");
  net.run(Millis(1'000));
  EXPECT_EQ(post("New"), 200);
}

TEST_F(InvokerTest, calls_go_elsewhere_until_a_dead_instance_is_ejected) {
  add_instances();
  net.run();
  net.closed_ports = {1};
  net.hang_up();
  for (int i = 0; i < 20; ++i) EXPECT_EQ(post("Echo"), 200);
  EXPECT_EQ(net.connects[1], 1 + 5);
  net.run(Millis(35'000));
  EXPECT_EQ(invoker.stats().at(0).unhealthy, 1);
  net.closed_ports = {};
  net.run(Millis(5'000));
  EXPECT_EQ(invoker.stats().at(0).healthy, 2);
}

TEST_F(InvokerTest, a_connection_that_ends_during_a_health_check_leaves_its_instance_healthy) {
  add_instances();
  net.run(Millis(4'500));
  net.is_cut = true;
  net.run(Millis(1'000));
  net.hang_up();
  net.is_cut = false;
  net.run(Millis(100));
  EXPECT_EQ(invoker.stats().at(0).healthy, 2);
}

TEST_F(InvokerTest, failures_open_the_breaker_and_errors_of_the_application_do_not) {
  add_instances();
  code = rpc::Code::kInvalidArgument;
  for (int i = 0; i < 30; ++i) EXPECT_EQ(post("Echo"), 400);
  code = rpc::Code::kUnavailable;
  for (int i = 0; i < 50; ++i) EXPECT_EQ(post("Echo"), 503);
  EXPECT_EQ(calls, 60);
  EXPECT_TRUE(invoker.stats().at(0).breaker_open && invoker.stats().at(0).ejected == 1);
  code = rpc::Code::kOk;
  net.run(Millis(1'000));
  EXPECT_EQ(post("Echo"), 200);
  EXPECT_FALSE(invoker.stats().at(0).breaker_open);
}

TEST_F(InvokerTest, a_stream_outlives_its_upstream_and_ends_with_its_client) {
  add_instances();
  EXPECT_EQ(post("Down"), 0);
  net.run(Millis(1'000));
  ASSERT_EQ(last.status, 200);
  invoker.set_services({});
  std::string body;
  last.more([&](const std::string& piece) { body += piece; });
  net.run(Millis(10'000));
  last.more([&](const std::string& piece) { body += piece; });
  rpc::testing::send_text(*stream, "\x08\x01");
  net.run();
  EXPECT_EQ(body, " {\"result\":{\"n\":\"1\"}}\n");
  last = {};
  net.run();
  EXPECT_FALSE(stream->is_open());
}

}  // namespace
}  // namespace flux::upstream
