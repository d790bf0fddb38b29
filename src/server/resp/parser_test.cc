// Goal: requests are parsed however their bytes arrive.
#include "server/resp/parser.h"

#include <gtest/gtest.h>

namespace flux::server::resp {
namespace {

constexpr ParserLimits kLimits{.arguments_max = 10, .bulk_bytes_max = 100, .inline_bytes_max = 200};

std::vector<std::string> parse_one(std::string_view data, size_t* consumed = nullptr) {
  Parser parser(kLimits);
  size_t size = 0;
  EXPECT_EQ(parser.parse(data, size), Parsed::kRequest) << data;
  if (consumed != nullptr) *consumed = size;
  return {parser.arguments().begin(), parser.arguments().end()};
}

std::string parse_error(std::string_view data) {
  Parser parser(kLimits);
  size_t size = 0;
  EXPECT_EQ(parser.parse(data, size), Parsed::kError) << data;
  return parser.error();
}

TEST(Parser, arrays_of_bulk_strings) {
  size_t consumed = 0;
  EXPECT_EQ(parse_one("*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\nrest", &consumed), (std::vector<std::string>{"GET", "\r\n"}));
  EXPECT_EQ(consumed, 21u);
  EXPECT_TRUE(parse_one("*0\r\n").empty());
  EXPECT_TRUE(parse_one("*-1\r\n").empty());
}

TEST(Parser, takes_a_string_of_the_greatest_length) {
  const std::string longest(kLimits.bulk_bytes_max, 'x');
  EXPECT_EQ(parse_one("*1\r\n$100\r\n" + longest + "\r\n"), std::vector{longest});
}

TEST(Parser, skips_a_request_beyond_a_limit_however_its_bytes_arrive) {
  constexpr ParserLimits kSkipping{
      .arguments_max = 3, .bulk_bytes_max = 30, .request_bytes_max = 60, .skipped_length_max = 1'000};
  const auto bulk = [](size_t size) { return "$" + std::to_string(size) + "\r\n" + std::string(size, '*') + "\r\n"; };
  const std::pair<std::string, std::string> kCases[] = {
      {"*3\r\n" + bulk(3) + bulk(31) + bulk(0), "value of 31 bytes is over the limit of 30"},
      {"*4\r\n" + bulk(1) + bulk(0) + bulk(500) + bulk(1), "4 arguments are over the limit of 3"},
      {"*3\r\n" + bulk(30) + bulk(30) + bulk(30), "the request is over the limit of 60 bytes"}};
  for (const auto& [request, error] : kCases) {
    const std::string all = request + "*1\r\n$4\r\nPING\r\n";
    for (size_t piece = 1; piece <= all.size(); ++piece) {
      Parser parser(kSkipping);
      std::vector<std::string> found;
      std::string input;
      for (size_t at = 0; at < all.size(); at += piece) {
        input += all.substr(at, piece);
        size_t consumed = 0;
        for (Parsed parsed; (parsed = parser.parse(input, consumed)) != Parsed::kIncomplete; input.erase(0, consumed)) {
          ASSERT_NE(parsed, Parsed::kError) << parser.error();
          if (parsed == Parsed::kTooLarge) found.push_back(parser.error());
          if (parsed == Parsed::kRequest) found.emplace_back(parser.arguments().front());
        }
      }
      EXPECT_EQ(found, (std::vector<std::string>{error, "PING"})) << piece;
    }
  }
  size_t consumed = 0;
  EXPECT_EQ(Parser(kSkipping).parse("*1\r\n$1001\r\n", consumed), Parsed::kError);
}

TEST(Parser, every_cut_is_incomplete) {
  const std::string request = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nvalue\r\n";
  Parser parser(kLimits);
  for (size_t size = 0; size < request.size(); ++size) {
    size_t consumed = 1;
    EXPECT_EQ(parser.parse(std::string_view(request).substr(0, size), consumed), Parsed::kIncomplete) << size;
    EXPECT_EQ(consumed, 0u);
  }
}

// A request that arrives in many pieces must not cost more with each piece.
TEST(Parser, bytes_that_were_parsed_are_not_read_again) {
  const std::string begin = "*4\r\n$3\r\nSET\r\n$1\r\nk\r\n";
  Parser parser(kLimits);
  size_t consumed = 0;
  EXPECT_EQ(parser.parse(begin + "$5\r\nva", consumed), Parsed::kIncomplete);
  // Only the arguments may be looked at later, when the request is complete.
  const std::string other = "*!!!!!!!SET!!!!!!k!!";
  ASSERT_EQ(other.size(), begin.size());
  EXPECT_EQ(parser.parse(other + "$5\r\nvalue\r\n$2\r\nN", consumed), Parsed::kIncomplete);
  const std::string complete = other + "!!!!value!!$2\r\nNX\r\nPING\r\n";
  EXPECT_EQ(parser.parse(complete, consumed), Parsed::kRequest);
  EXPECT_EQ(std::vector<std::string>(parser.arguments().begin(), parser.arguments().end()),
            (std::vector<std::string>{"SET", "k", "value", "NX"}));
  EXPECT_EQ(consumed, begin.size() + 19);
  EXPECT_EQ(parser.parse("PING\r\n", consumed), Parsed::kRequest);

  EXPECT_EQ(parser.parse("set a", consumed), Parsed::kIncomplete);
  EXPECT_EQ(parser.parse("set\na b\n", consumed), Parsed::kRequest) << "the first line was searched before";
  EXPECT_EQ(parser.arguments().size(), 2u);
}

TEST(Parser, inline_words_and_quotes) {
  EXPECT_EQ(parse_one("  set  a 'b c' \"x\\x41\\n\"\r\n"), (std::vector<std::string>{"set", "a", "b c", "xA\n"}));
  EXPECT_EQ(parse_one("PING\n"), (std::vector<std::string>{"PING"}));
  EXPECT_TRUE(parse_one("\r\n").empty());
  EXPECT_EQ(parse_error("set \"a\r\n"), "Protocol error: unbalanced quotes in request");
}

TEST(Parser, lengths_are_not_believed) {
  for (const char* bad : {"*11\r\n", "*99999999999999999999\r\n", "*x\r\n", "*+1\r\n", "*01\r\n", "* 1\r\n",
                          "*1\n$4\r\nPING\r\n", "*0x1\r\n", "*111111111111111111111111111111111111111"}) {
    EXPECT_EQ(parse_error(bad), "Protocol error: invalid multibulk length") << bad;
  }
  for (const char* bad : {"*1\r\n$-2\r\n", "*1\r\n$101\r\n", "*1\r\n$9999999999999\r\n", "*1\r\n$+5\r\n",
                          "*1\r\n$05\r\n", "*1\r\n$ 5\r\n"}) {
    EXPECT_EQ(parse_error(bad), "Protocol error: invalid bulk length") << bad;
  }
  EXPECT_EQ(parse_error("*1\r\n$1\r\nabc"), "Protocol error: bulk string does not end with CRLF");
  EXPECT_EQ(parse_error("*1\r\n:1\r\n"), "Protocol error: expected '$', got ':'");
  EXPECT_EQ(parse_error(std::string(300, 'a')), "Protocol error: too big inline request");
}

TEST(Parser, a_length_is_read_alike_whatever_follows_it) {
  for (const std::string more : {"", "*1\r\n$4\r\nPING\r\n"}) {
    for (const std::string length : {"01", "+1", "1 ", "1\r", "", "-1", "101", "10000"}) {
      EXPECT_NE(parse_error("*1\r\n$" + length + "\r\nx\r\n" + more), "") << length;
    }
    EXPECT_EQ(parse_one("*2\r\n$0\r\n\r\n$10\r\n0123456789\r\n" + more), (std::vector<std::string>{"", "0123456789"}));
  }
}

}  // namespace
}  // namespace flux::server::resp
