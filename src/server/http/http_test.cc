// Goal: requests are parsed however their bytes arrive, and each is answered once and in order. No client makes the
// door exceed its limits for memory and time.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "admin/changes.h"
#include "env/testing/fake_net.h"
#include "server/http/door.h"
#include "server/http/routes.h"
#include "server/listing.h"
#include "server/testing/fake_admin.h"
#include "server/testing/fake_keys.h"

namespace flux::server::http {
namespace {

using ::testing::AllOf;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::StartsWith;

constexpr size_t kHeaderBytes = 8 * 1024;
constexpr size_t kBodyBytes = 64 * 1024;

size_t count(std::string_view text, std::string_view word) {
  size_t found = 0;
  for (size_t at = text.find(word); at != std::string_view::npos; at = text.find(word, at + 1)) ++found;
  return found;
}

std::string post(const std::string& path, const std::string& body) {
  return "POST " + path + " HTTP/1.1\r\nHost: x\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body;
}

std::string get(const std::string& path) { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n"; }

class HttpTest : public ::testing::Test {
 protected:
  HttpTest() { open({}); }
  void open(DoorOptions options) {
    door = Door::open(network, {{.loop = &loop, .kv = &keys, .admin = &admin}}, std::move(options)).value();
  }

  // Returns the whole answer to a request on a new connection.
  std::string answer(std::string_view request) {
    const auto wire = network.dial();
    wire->give(request);
    return wire->take();
  }

  // Whether the connection ends soon after a refusal, which leaves the client some time to read it.
  bool ends(env::testing::FakeWire& wire) {
    EXPECT_FALSE(wire.closed());
    loop.advance(Millis(2'000));
    return wire.closed();
  }

  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  testing::FakeAdmin admin{loop};
  testing::FakeKeys keys{loop};
  std::unique_ptr<Door> door;
};

// --- Requests and bytes ----------------------------------------------------------------------------------------------

// A page in a browser that reaches the node could otherwise drop a keyspace. Browsers name the page as the origin.
TEST_F(HttpTest, web_pages_change_nothing) {
  const std::string body = R"({"name": "orders"})";
  const std::string request =
      "POST /cluster/keyspace/drop HTTP/1.1\r\nHost: x\r\nOrigin: http://evil.example\r\n"
      "Content-Type: text/plain\r\nContent-Length: " +
      std::to_string(body.size()) + "\r\n\r\n" + body;
  EXPECT_THAT(answer(request), StartsWith("HTTP/1.1 403 "));
}

TEST_F(HttpTest, every_cut_of_a_request_gives_the_same_answer) {
  const std::string request = post("/leader/transfer", R"({"group": 1, "target": 2})");
  const std::string whole = answer(request);
  EXPECT_THAT(whole, StartsWith("HTTP/1.1 200 OK\r\n"));
  for (size_t cut = 1; cut < request.size(); ++cut) {
    const auto wire = network.dial();
    wire->give(request.substr(0, cut));
    ASSERT_EQ(wire->sent(), "") << "answered half a request, " << cut;
    wire->give(request.substr(cut));
    ASSERT_EQ(wire->sent(), whole) << cut;
  }
  EXPECT_EQ(admin.transfers.size(), request.size());
}

TEST_F(HttpTest, a_byte_at_a_time) {
  const auto wire = network.dial();
  for (const char c : get("/version")) {
    ASSERT_EQ(wire->sent(), "");
    wire->give(std::string_view(&c, 1));
  }
  EXPECT_THAT(wire->sent(), HasSubstr("9.9"));
}

TEST_F(HttpTest, pipelined_requests_are_answered_in_order) {
  const auto wire = network.dial();
  // A mix of requests: answered later, answered at once, malformed.
  wire->give(get("/version") + get("/livez") + get("/nothing") + get("/%zz") + get("/livez") + get("/status"));
  const std::string sent = wire->take();
  EXPECT_EQ(count(sent, "HTTP/1.1 "), 6u) << sent;
  size_t at = 0;
  for (const char* word :
       {"9.9", "200", "ok", "404", "nothing at /nothing", "400", "percent", "200", "ok", "node_id"}) {
    at = sent.find(word, at);
    ASSERT_NE(at, std::string::npos) << "no '" << word << "' where it belongs in " << sent;
  }
  EXPECT_FALSE(wire->closed());
}

TEST_F(HttpTest, the_connection_stays_as_long_as_the_client_asked) {
  const auto wire = network.dial();
  for (int i = 0; i < 3; ++i) wire->give(get("/livez"));
  EXPECT_EQ(count(wire->take(), "200 OK"), 3u);
  EXPECT_FALSE(wire->closed());
  wire->give("GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n" + get("/livez"));
  EXPECT_EQ(count(wire->sent(), "200 OK"), 1u);
  EXPECT_TRUE(wire->closed());
  const auto old = network.dial();
  old->give("GET /livez HTTP/1.0\r\n\r\n");
  EXPECT_THAT(old->sent(), HasSubstr("200 OK"));
  EXPECT_TRUE(old->closed());
}

TEST_F(HttpTest, a_body_in_chunks_is_taken_however_it_arrives) {
  const std::string request =
      "POST /cluster/keyspace/drop HTTP/1.1\r\nTransfer-Encoding: Chunked\r\n\r\n"
      "9;a=b\r\n{\"name\": \r\n0A \r\n\"products\"\r\n1\r\n}\r\n0\r\nSum: 1\r\n\r\n" +
      get("/livez");
  for (size_t cut = 1; cut < request.size(); ++cut) {
    for (size_t piece = 1; piece < 5; ++piece) {
      const auto wire = network.dial();
      wire->give(request.substr(0, cut));
      for (size_t at = cut; at < request.size(); at += piece) wire->give(request.substr(at, piece));
      ASSERT_EQ(count(wire->sent(), "HTTP/1.1 200 "), 2u) << cut << wire->sent();
      EXPECT_EQ(std::get<api::DropKeyspace>(admin.changes.back().request).name, "products");
      wire->hang_up();
    }
  }
}

TEST_F(HttpTest, wrong_chunks_and_parts_of_values_write_nothing) {
  const std::string put = "PUT /kv/a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n";
  for (const std::string& chunks :
       std::vector<std::string>{"x\r\n", "\r\n", "-1\r\n", "1\nx\n0\n\n", "1\r\nxy\r\n", "1 1\r\n",
                                "10000000000000000\r\n", std::string(5'000, '0')}) {
    EXPECT_THAT(answer(put + "\r\n" + chunks), StartsWith("HTTP/1.1 400 ")) << chunks;
  }
  EXPECT_THAT(answer(put + "\r\n1\r\nx\r\n8000000\r\n"), StartsWith("HTTP/1.1 413 "));
  EXPECT_THAT(answer(put + "Content-Length: 5\r\n\r\n0\r\n\r\n"), StartsWith("HTTP/1.1 400 "));
  EXPECT_THAT(answer("PUT /kv/a HTTP/1.1\r\nContent-Range: bytes 1-1/2\r\nContent-Length: 1\r\n\r\nx"),
              StartsWith("HTTP/1.1 400 "));
  EXPECT_EQ(keys.writes, 0u);
}

// A door that ignored the coding would take the body for the next request.
TEST_F(HttpTest, no_other_coding_of_a_body_is_taken) {
  for (const char* coding : {"gzip", "chunked, identity", "identity"}) {
    const auto wire = network.dial();
    wire->give("PUT /kv/a HTTP/1.1\r\nTransfer-Encoding: " + std::string(coding) + "\r\n\r\n" + get("/livez"));
    const std::string sent = wire->take();
    EXPECT_THAT(sent, StartsWith("HTTP/1.1 4")) << coding;
    EXPECT_EQ(count(sent, "HTTP/1.1 "), 1u) << coding;
  }
  EXPECT_EQ(keys.writes, 0u);
}

TEST_F(HttpTest, head_has_the_headers_and_no_body) {
  const auto wire = network.dial();
  wire->give("HEAD /livez HTTP/1.1\r\n\r\n");
  EXPECT_THAT(wire->sent(), HasSubstr("Content-Length: 3\r\n"));
  EXPECT_THAT(wire->take(), ::testing::EndsWith("\r\n\r\n"));
  // The next answer has a body again, even if the request is not HTTP.
  wire->give("nonsense\r\n\r\n");
  EXPECT_THAT(wire->sent(), HasSubstr("not a valid HTTP request"));
}

TEST_F(HttpTest, what_is_no_http_is_told_so_and_closed) {
  for (const char* junk : {"nonsense\r\n\r\n", "GET /\r\n\r\n", "GET / HTTP/9.9\r\n\r\n", "\x16\x03\x01\x02\r\n\r\n",
                           "POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", "GET / HTTP/1.1\r\nno colon\r\n\r\n",
                           "POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n"}) {
    const auto wire = network.dial();
    wire->give(junk);
    EXPECT_THAT(wire->sent(), StartsWith("HTTP/1.1 400 ")) << junk;
    EXPECT_TRUE(ends(*wire)) << junk;
  }
}

// --- Limits ----------------------------------------------------------------------------------------------------------

TEST_F(HttpTest, a_header_over_the_limit_is_refused_however_it_arrives) {
  const std::string fits = "GET /livez HTTP/1.1\r\nA: " + std::string(kHeaderBytes - 200, 'a') + "\r\n\r\n";
  EXPECT_THAT(answer(fits), HasSubstr("200 OK"));
  const std::string lines = [] {
    std::string out = "GET /livez HTTP/1.1\r\n";
    while (out.size() <= 2 * kHeaderBytes) out += "Name: value\r\n";
    return out + "\r\n";
  }();
  const std::string one_line = "GET /livez HTTP/1.1\r\nA: " + std::string(2 * kHeaderBytes, 'a') + "\r\n\r\n";
  const std::string target = "GET /" + std::string(2 * kHeaderBytes, 'a') + " HTTP/1.1\r\n\r\n";
  const std::string endless = "GET /" + std::string(2 * kHeaderBytes, 'a');
  for (const std::string& large : {lines, one_line, target, endless}) {
    for (const size_t piece : {large.size(), size_t{1000}, size_t{7}}) {
      const auto wire = network.dial();
      for (size_t at = 0; at < large.size(); at += piece) wire->give(std::string_view(large).substr(at, piece));
      EXPECT_THAT(wire->sent(), StartsWith("HTTP/1.1 431 ")) << large.substr(0, 40) << " in pieces of " << piece;
      EXPECT_TRUE(ends(*wire));
      EXPECT_LE(wire->kept_bytes_max(), kHeaderBytes + 1000);
    }
  }
}

TEST_F(HttpTest, a_body_over_the_limit_is_refused_before_it_is_sent) {
  const std::string spaces(kBodyBytes - 2, ' ');
  EXPECT_THAT(answer(post("/leader/transfer", "{" + spaces + "}")), HasSubstr("200 OK"));
  EXPECT_THAT(answer("POST /leader/transfer HTTP/1.1\r\nContent-Length: 65537\r\n\r\n"), StartsWith("HTTP/1.1 413 "));
  EXPECT_THAT(answer("POST /leader/transfer HTTP/1.1\r\nContent-Length: 18446744073709551615\r\n\r\n"),
              StartsWith("HTTP/1.1 4"));
  EXPECT_EQ(admin.transfers.size(), 1u);
}

TEST_F(HttpTest, a_client_that_dawdles_is_dropped_after_ten_seconds) {
  const auto silent = network.dial();
  const auto slow = network.dial();
  const std::string request = get("/livez");
  for (size_t second = 0; second < 9; ++second) {
    slow->give(request.substr(second, 1));
    loop.advance(Millis(1000));
  }
  EXPECT_FALSE(silent->closed());
  EXPECT_FALSE(slow->closed());
  loop.advance(Millis(1000));
  EXPECT_TRUE(silent->closed());
  EXPECT_TRUE(slow->closed()) << "a byte now and then buys no time";
  EXPECT_EQ(slow->sent(), "");
}

// A value takes as long as it takes, as long as some of it moves.
TEST_F(HttpTest, a_large_body_may_take_longer_than_ten_seconds) {
  const auto wire = network.dial();
  wire->give("PUT /kv/a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 1000000\r\n\r\n");
  EXPECT_EQ(wire->take(), "HTTP/1.1 100 Continue\r\n\r\n");
  for (int i = 0; i < 9; ++i) {
    wire->give(std::string(100'000, 'v'));
    loop.advance(Millis(9'000));
    ASSERT_FALSE(wire->closed()) << i;
  }
  wire->give(std::string(10, 'v'));
  loop.advance(Millis(20'000));
  EXPECT_TRUE(wire->closed()) << "ten bytes are no progress";
  EXPECT_EQ(keys.writes, 0u);
}

TEST_F(HttpTest, bodies_that_wait_count_for_all_clients) {
  ByteBudget budget(200'000);
  door.reset();
  open({.waiting_bytes = &budget});
  const std::string header = "PUT /kv/a HTTP/1.1\r\nContent-Length: 1000000\r\n\r\n";
  std::vector<std::shared_ptr<env::testing::FakeWire>> idle;
  for (int i = 0; i < 10; ++i) idle.push_back(network.dial()), idle.back()->give(header);
  EXPECT_FALSE(budget.is_exceeded()) << "announced, but not here";
  idle[0]->give(std::string(150'000, 'v'));
  idle[1]->give(std::string(150'000, 'v'));
  EXPECT_THAT(idle[1]->sent(), StartsWith("HTTP/1.1 503 "));
  EXPECT_EQ(idle[0]->sent(), "");
  door.reset();  // before the budget
}

TEST_F(HttpTest, many_requests_at_once_are_all_answered) {
  const auto wire = network.dial();
  std::string requests;
  for (int i = 0; i < 5'000; ++i) requests += get(i % 2 == 0 ? "/livez" : "/kv/a");
  size_t answers = 0;
  for (size_t at = 0; at < requests.size(); at += 60'000) {
    wire->give(std::string_view(requests).substr(at, 60'000));
    answers += count(wire->take(), "HTTP/1.1 ");
  }
  EXPECT_EQ(answers, 5'000u);
}

// Most pages that the store returns are empty here, and all shards begin with the same letters.
TEST_F(HttpTest, a_list_passes_many_empty_shards) {
  const api::KeyspaceRef log{.id = KeyspaceId(100), .kind = api::KeyspaceKind::kRange};
  admin.keyspaces.emplace("log", log);
  for (int i = 10; i < 90; ++i) keys.boundaries.insert(api::encoded_key(log, "user:" + std::to_string(i)));
  for (const char* key : {"user:10", "user:11", "user:89x"}) keys.keys.insert(api::encoded_key(log, key));
  std::string cursor;
  size_t found = 0;
  for (int pages = 0; pages < 20; ++pages) {
    const std::string sent = answer(get("/kv?keyspace=log" + (cursor.empty() ? "" : "&cursor=" + cursor)));
    found += count(sent, "\"version\"");
    if (sent.find("\"cursor\":null") != std::string::npos) break;
    const size_t at = sent.find("\"cursor\":\"") + 10;
    cursor = sent.substr(at, sent.find('"', at) - at);
  }
  EXPECT_EQ(found, 3u) << "keys are lost or repeated, or the list does not end";
}

// A user who may read only the keys with a prefix must learn nothing of the others.
TEST_F(HttpTest, a_cursor_has_no_part_of_a_key_without_the_prefix) {
  for (int i = 0; i < 200; ++i) {
    for (const char* name : {"HIDDEN", "shop:", "~HIDDEN"}) {
      if (name[0] == 's' && i % 50 >= 3) continue;
      keys.keys.insert(api::encoded_key({}, name + std::to_string(i)));
      keys.keys.insert(api::encoded_key({}, name + ("{tag}" + std::to_string(i))));
    }
  }
  for (const size_t limit : {1U, 2U, 100U}) {
    ListRequest request{.prefix = "shop:", .range = api::keyspace_range({}), .keys_max = limit};
    std::multiset<std::string> found;
    size_t pages = 0;
    do {
      list_page(
          keys, request, [&](const api::Item& item, WallMillis) { return found.emplace(item.key)->size(); },
          [&](const Result<std::string>& cursor) { request.cursor = cursor.value(); });
      loop.settle();
      const std::string name = request.cursor.substr(std::min<size_t>(request.cursor.size(), 2));
      EXPECT_TRUE(name.starts_with("shop:") || request.prefix.starts_with(name)) << name;
    } while (!request.cursor.empty() && ++pages < 1'000);
    EXPECT_EQ(found.size(), 24u);
    EXPECT_EQ(std::set(found.begin(), found.end()).size(), 24u);
  }
}

// Joins the chunks of a body (RFC 9112, section 7.1). The rest after the last chunk stays in `text`.
std::string take_chunks(std::string& text) {
  text.erase(0, text.find("\r\n\r\n") + 4);
  std::string body;
  while (true) {
    const size_t size = std::stoul(text, nullptr, 16);
    const size_t start = text.find("\r\n") + 2;
    body += text.substr(start, size);
    EXPECT_EQ(text.substr(start + size, 2), "\r\n");
    text.erase(0, start + size + 2);
    if (size == 0) return body;
  }
}

TEST_F(HttpTest, a_list_of_lines_comes_at_the_pace_of_its_reader) {
  for (int i = 0; i < 5'000; ++i) keys.keys.insert(api::encoded_key({}, std::string(100, 'k') + std::to_string(i)));
  keys.page_keys_max = 1'000;
  const auto wire = network.dial();
  wire->stall(true);
  wire->give("GET /kv HTTP/1.1\r\nAccept: application/x-ndjson\r\n\r\n" + get("/livez"));
  loop.advance(Millis(9'000));
  EXPECT_LE(keys.reads, 2u) << "pages are read that nobody has asked for";
  wire->stall(false);
  loop.settle();
  std::string sent = wire->take();
  EXPECT_THAT(sent, StartsWith("HTTP/1.1 200 OK\r\n"));
  EXPECT_THAT(sent, HasSubstr("Transfer-Encoding: chunked\r\n"));
  EXPECT_THAT(sent, Not(HasSubstr("Content-Length: 0")));
  const std::string lines = take_chunks(sent);
  EXPECT_EQ(count(lines, "\"version\""), 5'000u);
  EXPECT_EQ(count(lines, "\n"), 5'001u);
  EXPECT_THAT(lines, EndsWith("}\n{\"end\":true}\n"));
  EXPECT_THAT(sent, StartsWith("HTTP/1.1 200 OK\r\n")) << "the next answer follows";

  wire->stall(true);
  wire->give("GET /kv HTTP/1.1\r\nAccept: application/x-ndjson\r\n\r\n");
  keys.outcome = Status(ErrorCode::kTimeout, "too late");
  wire->stall(false);
  loop.settle();
  sent = wire->take();
  EXPECT_THAT(take_chunks(sent),
              EndsWith("\n{\"error\":{\"code\":\"timeout\",\"message\":\"too late\",\"outcome\":\"not_done\"}}\n"));
  wire->give("GET /kv HTTP/1.1\r\nAccept: application/x-ndjson\r\n\r\n");
  EXPECT_THAT(wire->take(), StartsWith("HTTP/1.1 504 "));
}

TEST_F(HttpTest, who_does_not_read_his_lines_is_left) {
  for (int i = 0; i < 5'000; ++i) keys.keys.insert(api::encoded_key({}, std::string(100, 'k') + std::to_string(i)));
  keys.page_keys_max = 1'000;
  const auto wire = network.dial();
  wire->stall(true);
  wire->give("GET /kv HTTP/1.1\r\nAccept: application/x-ndjson\r\n\r\n");
  loop.advance(Millis(30'000));
  EXPECT_TRUE(wire->closed());
}

TEST_F(HttpTest, an_answer_in_pieces_ends_while_all_clients_have_too_much_to_read) {
  for (int i = 0; i < 5'000; ++i) keys.keys.insert(api::encoded_key({}, std::string(100, 'k') + std::to_string(i)));
  keys.page_keys_max = 1'000;
  ByteBudget budget(1'000'000);
  door.reset();
  open({.waiting_bytes = &budget});
  const auto wire = network.dial();
  wire->stall(true);
  wire->give("GET /kv HTTP/1.1\r\nAccept: application/x-ndjson\r\n\r\n");
  ByteShare others(&budget);
  others.set(2'000'000);
  wire->stall(false);
  loop.settle();
  EXPECT_TRUE(wire->closed());
  EXPECT_THAT(wire->sent(), StartsWith("HTTP/1.1 200 "));
  EXPECT_EQ(count(wire->sent(), "\"end\""), 0u);
  door.reset();  // before the budget
}

TEST_F(HttpTest, lines_for_http_1_0_end_with_the_connection) {
  for (int i = 0; i < 1'500; ++i) keys.keys.insert(api::encoded_key({}, std::to_string(i)));
  const auto wire = network.dial();
  wire->give("GET /kv?limit=1200 HTTP/1.0\r\nConnection: keep-alive\r\nAccept: application/x-ndjson\r\n\r\n");
  EXPECT_TRUE(wire->closed());
  EXPECT_EQ(count(wire->sent(), "\"version\""), 1'200u);
  EXPECT_THAT(wire->sent(), AllOf(Not(HasSubstr("chunked")), EndsWith("{\"end\":true}\n")));
  EXPECT_THAT(answer("HEAD /kv HTTP/1.1\r\nAccept: application/x-ndjson\r\n\r\n"), EndsWith("\r\n\r\n"));
}

TEST_F(HttpTest, conditions_that_are_empty_or_repeated_are_refused) {
  for (const char* header : {"If-Match:", "If-Match: *\r\nIf-Match: \"1\"", "Flux-Session: ", "If-None-Match:"}) {
    EXPECT_THAT(answer("PUT /kv/a HTTP/1.1\r\nContent-Length: 0\r\n" + std::string(header) + "\r\n\r\n"),
                StartsWith("HTTP/1.1 400 "))
        << header;
  }
  EXPECT_EQ(keys.writes, 0u);
}

TEST_F(HttpTest, every_answer_begins_the_ten_seconds_anew) {
  const auto wire = network.dial();
  for (int i = 0; i < 3; ++i) {
    loop.advance(Millis(9'000));
    wire->give(get("/livez"));
  }
  EXPECT_EQ(count(wire->sent(), "200 OK"), 3u);
  EXPECT_FALSE(wire->closed());
  loop.advance(Millis(10'000));
  EXPECT_TRUE(wire->closed());
}

TEST_F(HttpTest, an_answer_may_take_longer_than_ten_seconds) {
  const auto wire = network.dial();
  admin.held = true;
  wire->give(post("/leader/transfer", R"({"group": 1, "target": 2})"));
  loop.advance(Millis(30'000));
  EXPECT_FALSE(wire->closed());
  admin.release();
  loop.settle();
  EXPECT_THAT(wire->sent(), StartsWith("HTTP/1.1 200 OK"));
}

TEST_F(HttpTest, a_client_that_does_not_read_its_answers_gets_no_more) {
  const auto wire = network.dial();
  wire->stall(true);
  for (int i = 0; i < 20'000; ++i) wire->give(get("/metrics"));
  wire->stall(false);
  const size_t at_once = wire->take().size();
  EXPECT_GT(at_once, 0u);
  EXPECT_LT(at_once, 3'000'000u);
  // And one that never reads is dropped.
  wire->stall(true);
  loop.advance(Millis(21'000));
  EXPECT_TRUE(wire->closed());
}

// Answers that wait for a slow client are sent while the next request is still under way.
TEST_F(HttpTest, a_request_is_carried_out_once_although_earlier_answers_drain_meanwhile) {
  const auto wire = network.dial();
  wire->stall(true);
  size_t requests = 0;
  for (; requests < 1'000; ++requests) wire->give(get("/livez"));
  admin.held = true;
  wire->give(post("/leader/transfer", R"({"group": 1, "target": 2})"));
  wire->stall(false);
  wire->give(get("/version"));
  EXPECT_EQ(admin.transfers.size(), 1u);
  admin.release();
  loop.settle();
  EXPECT_EQ(admin.transfers.size(), 1u);
  EXPECT_EQ(count(wire->take(), "HTTP/1.1 "), requests + 2);
}

TEST_F(HttpTest, a_client_that_ends_its_input_gets_its_answers) {
  const auto wire = network.dial();
  wire->stall(true);
  wire->give(get("/version") + get("/livez"));
  wire->hang_up();
  wire->stall(false);
  EXPECT_EQ(count(wire->sent(), "200 OK"), 2u);
  EXPECT_TRUE(wire->closed());
}

TEST_F(HttpTest, a_body_is_asked_for_one_piece_at_a_time_also_behind_a_large_answer) {
  static int asked;
  asked = 0;
  static const Operations kOperations = {
      {.method = "GET",
       .path = "/large",
       .handler = [](const Request&, const LoopServices&,
                     Respond respond) { respond({.body = std::string(100'000, 'x')}); },
       .policy = {kNoLogin, kNoLine, kAddsNothing}},
      {.method = "GET",
       .path = "/pieces",
       .handler = [](const Request&, const LoopServices&,
                     Respond respond) { respond({.more = [](TakePiece) { ++asked; }}); },
       .policy = {kNoLogin, kNoLine, kAddsNothing}}};
  open({.operations = &kOperations});
  const auto wire = network.dial();
  wire->stall(true);
  wire->give(get("/large") + get("/pieces"));
  wire->stall(false);
  loop.settle();
  EXPECT_EQ(asked, 1);
}

TEST_F(HttpTest, connections_over_the_limit_are_closed_and_make_room_when_they_end) {
  open({.connections_max = 2});
  const auto one = network.dial();
  const auto two = network.dial();
  EXPECT_TRUE(network.dial()->closed());
  one->hang_up();
  const auto three = network.dial();
  EXPECT_FALSE(three->closed());
  three->give(get("/livez"));
  EXPECT_THAT(three->sent(), HasSubstr("200 OK"));
}

TEST_F(HttpTest, a_client_that_leaves_before_its_answer_harms_nobody) {
  const auto wire = network.dial();
  wire->give(post("/cluster/node/remove", R"({"node": 3})").substr(0, 60));
  wire->hang_up();
  EXPECT_TRUE(wire->closed());
  EXPECT_TRUE(admin.changes.empty());
  EXPECT_THAT(answer(get("/livez")), HasSubstr("200 OK"));
}

// --- Routes ----------------------------------------------------------------------------------------------------------

TEST_F(HttpTest, each_path_takes_its_methods_only) {
  for (const char* path : {"/status", "/cluster", "/livez", "/readyz", "/metrics", "/version", "/"}) {
    EXPECT_THAT(answer(get(path)), HasSubstr("200 OK")) << path;
    for (const char* method : {"POST", "PUT", "DELETE", "OPTIONS", "PATCH", "BREW"}) {
      const std::string request = std::string(method) + " " + path + " HTTP/1.1\r\nContent-Length: 0\r\n\r\n";
      EXPECT_THAT(answer(request), StartsWith("HTTP/1.1 405 ")) << request;
    }
  }
  for (const admin::Change& change : admin::changes()) {
    EXPECT_THAT(answer(get("/cluster/" + std::string(change.path))), StartsWith("HTTP/1.1 405 ")) << change.path;
  }
  EXPECT_THAT(answer(get("/leader/transfer")), StartsWith("HTTP/1.1 405 "));
  for (const char* path : {"/members/add", "/cluster/", "/cluster/node", "/cluster/node/expel", "/node/add"}) {
    EXPECT_THAT(answer(post(path, "{}")),
                AllOf(StartsWith("HTTP/1.1 404 "), HasSubstr("/cluster/node/add, /cluster/node/drain")))
        << path;
  }
  EXPECT_TRUE(admin.changes.empty());
  EXPECT_TRUE(admin.transfers.empty());
}

TEST_F(HttpTest, readiness_says_what_is_missing_and_may_leave_one_out) {
  admin.checks = {{.name = "leader"}, {.name = "log", .ok = false, .detail = "full"}};
  EXPECT_THAT(answer(get("/readyz")), AllOf(StartsWith("HTTP/1.1 503 "), HasSubstr("[-]log: full")));
  EXPECT_THAT(answer(get("/readyz?exclude=log")), AllOf(StartsWith("HTTP/1.1 200 "), Not(HasSubstr("[-]"))));
  EXPECT_THAT(answer(get("/readyz?verbose&exclude=l%6Fg")), HasSubstr("[-]log excluded: full"));
  EXPECT_THAT(answer(get("/readyz?exclude=leader")), StartsWith("HTTP/1.1 503 "));
}

TEST_F(HttpTest, leadership_moves_as_the_body_says) {
  answer(post("/leader/transfer", ""));
  answer(post("/leader/transfer", R"({"group": 4, "target": 2})"));
  EXPECT_EQ(admin.transfers, (std::vector<std::pair<GroupId, NodeId>>{{GroupId(1), kNobody}, {GroupId(4), NodeId(2)}}));
  EXPECT_THAT(answer(post("/leader/transfer", R"({"target": "n2"})")), StartsWith("HTTP/1.1 400 "));
  EXPECT_THAT(answer(post("/leader/transfer", R"({"node": 2})")), HasSubstr("its fields are: group, target"));
  EXPECT_EQ(admin.transfers.size(), 2u);
}

TEST_F(HttpTest, an_error_tells_whether_it_may_have_happened) {
  admin.outcome = Status(ErrorCode::kUnavailable, "no leader");
  EXPECT_THAT(answer(post("/cluster/node/remove", R"({"node": 3})")), HasSubstr(R"("outcome": "not_done")"));
  admin.outcome = Status(ErrorCode::kOutcomeUnknown, "leadership was lost");
  EXPECT_THAT(answer(post("/cluster/node/remove", R"({"node": 3})")), HasSubstr(R"("outcome": "unknown")"));
}

TEST(Target, is_split_and_decoded) {
  Request request;
  ASSERT_TRUE(parse_target("/a%2Fb?x=1&y=%20z&flag&=n&x=2", request).ok());
  EXPECT_EQ(request.path, "/a/b");
  EXPECT_EQ(request.query, (std::map<std::string, std::string>{{"x", "2"}, {"y", " z"}, {"flag", ""}, {"", "n"}}));
  for (const char* bad : {"", "a", "http://h/", "*", "/%", "/%4", "/%4g", "/%00", "/%0a", "/?a=%7f", "/?%1f=1"}) {
    Request other;
    EXPECT_EQ(parse_target(bad, other).code(), ErrorCode::kInvalidArgument) << bad;
  }
}

}  // namespace
}  // namespace flux::server::http
