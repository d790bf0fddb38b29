// Any body of POST /api/v1/kv gets one answer, and is written exactly if that answer is a success.
#include "env/testing/fake_net.h"
#include "gateway/form_routes.h"
#include "server/testing/fake_admin.h"
#include "server/testing/fake_keys.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace flux;
  env::testing::FakeLoop loop;
  server::testing::FakeKeys keys(loop);
  server::testing::FakeAdmin admin(loop);
  std::vector<int> statuses;
  gateway::set_by_form({.body = std::string(data, data + size)}, {.loop = &loop, .kv = &keys, .admin = &admin},
                       [&](const server::http::Response& response) { statuses.push_back(response.status); });
  loop.settle();
  FLUX_CHECK(statuses.size() == 1 && keys.writes == (statuses[0] == 200 ? 1U : 0U));
  return 0;
}
