// Feeds any bytes to all that reads from upstreams. Every call is answered once, and every translation is JSON.
#include <boost/json/parse.hpp>

#include "base/log.h"
#include "env/testing/fake_net.h"
#include "upstream/invoker.h"
#include "upstream/testing/sample.h"

namespace {

using namespace flux;

void translate(const upstream::Schema& schema, std::string_view message) {
  const upstream::Service* const service = schema.find_service("t.S");
  if (service == nullptr) return;
  for (const auto& [name, method] : *service) {
    const Result<std::string> json = schema.response_to_json(method, message);
    if (!json.ok()) continue;
    boost::system::error_code error;
    boost::json::parse(*json, error, {}, {.max_depth = 256});
    FLUX_CHECK(!error && json->find('\n') == std::string::npos, "{}", *json);
    (void)schema.request_from_json(method, *json);
  }
}

void answer_calls(const std::shared_ptr<const upstream::Schema>& schema, std::string_view frames, uint8_t seed) {
  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  upstream::Invoker invoker(loop, {.to_others = {.network = &network}, .proto_set = schema});
  invoker.set_services({{"t.S", {{"host", 1}}}, {"reflected", {{"host", 2}}}});
  std::vector<server::http::Response> responses;
  for (const char* path : {"/rpc/t.S/Echo", "/rpc/t.S/Down", "/rpc/t.Other/Echo"}) {
    invoker.call({.path = path}, [&](server::http::Response response) { responses.push_back(std::move(response)); });
  }
  loop.settle();
  for (const auto& wire : std::vector(network.dialled)) {
    wire->give({"\0\0\0\4\0\0\0\0\0", 9});  // SETTINGS
    wire->give_in_pieces(frames, seed, seed);
  }
  loop.advance(Millis(7'000));
  FLUX_CHECK(responses.size() == 3);
}

}  // namespace

// The first byte chooses what the rest is: a message, descriptors behind a message of 16 bytes, or HTTP/2 frames.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  constexpr size_t kMessageBytes = 16;
  static const auto sample = upstream::Schema::build(upstream::testing::sample_files()).value();
  if (size == 0) return 0;
  log::set_level(log::Level::kOff);
  const google::protobuf::LogSilencer silencer;
  const std::string bytes(reinterpret_cast<const char*>(data + 1), size - 1);
  if (data[0] % 3 == 0) translate(*sample, bytes);
  if (data[0] % 3 == 1 && bytes.size() > kMessageBytes) {
    const auto schema = upstream::Schema::parse(bytes.substr(kMessageBytes));
    if (schema.ok()) translate(**schema, bytes.substr(0, kMessageBytes));
  }
  if (data[0] % 3 == 2) answer_calls(sample, bytes, data[0]);
  return 0;
}
