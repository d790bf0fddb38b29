// Goal: the load accepts a store that runs one request at a time, and notices each way in which a store can tear one.
#include "history/transaction_load.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

#include "history/list_commands.h"

namespace flux::history {
namespace {

enum class Flaw : uint8_t { kNone, kTornMset, kTornTransfer, kTornAppends, kRenameCopies, kNullExec, kRefusesAfterRun };

// Runs the commands of the load, without WATCH conflicts. Its flaw shows in one request of twenty.
class ToyStore {
 public:
  explicit ToyStore(Flaw flaw) : flaw_(flaw) {}

  void answer(TransactionLoad::Request& request) {
    now_ = rng_.chance(0.05) ? flaw_ : Flaw::kNone;
    RespReply results{.type = Type::kArray};
    for (std::string_view bytes = request.bytes; !bytes.empty();) {
      RespReply command;
      bytes.remove_prefix(parse_reply(bytes, command));
      std::vector<std::string> words;
      for (const RespReply& word : command.items) words.push_back(word.text);
      if (request.is_multi && words[0] != "MULTI" && words[0] != "EXEC") results.items.push_back(run(words));
      request.replies.push_back(request.is_multi ? RespReply{.type = Type::kSimple} : run(words));
    }
    if (request.is_multi) request.replies.back() = now_ == Flaw::kNullExec ? RespReply() : results;
    if (now_ == Flaw::kRefusesAfterRun && request.type == TransactionLoad::Request::Type::kLists) {
      request.replies.back() = {.type = Type::kError, .text = "TRYAGAIN"};
    }
  }

 private:
  using Type = RespReply::Type;

  RespReply run(const std::vector<std::string>& words) {
    const std::string& verb = words[0];
    RespReply array{.type = Type::kArray};
    if (verb == "GET")
      return strings_.contains(words[1]) ? RespReply{Type::kBulk, strings_[words[1]], {}} : RespReply();
    if (verb == "LRANGE") return {.type = Type::kArray, .items = lists_[words[1]]};
    if (verb == "MGET") {
      for (size_t i = 1; i < words.size(); ++i) array.items.push_back(run({"GET", words[i]}));
      return array;
    }
    if (verb == "EVAL") {
      const size_t declared = std::stoul(words[2]);
      for (size_t step = 0, i = 3 + declared; i < words.size(); ++step, i += 3) {
        array.items.push_back(run({words[i], step < declared ? words[3 + step] : words[i + 1], words[i + 2]}));
      }
      return array;
    }
    if (verb == "RENAME" && !strings_.contains(words[1])) return {.type = Type::kError, .text = "ERR no such key"};
    write(verb, words);
    return {.type = Type::kInteger, .text = "1"};
  }

  void write(const std::string& verb, const std::vector<std::string>& words) {
    const auto add = [&](int64_t sign) {
      strings_[words[1]] = std::to_string(std::stoll(strings_[words[1]]) + sign * std::stoll(words[2]));
    };
    if (verb == "SET") strings_[words[1]] = words[2];
    if (verb == "SETNX") strings_.emplace(words[1], words[2]);
    for (size_t i = 1; verb == "MSETNX" && i < words.size(); i += 2) strings_.emplace(words[i], words[i + 1]);
    if (verb == "APPEND") strings_[words[1]] += words[2];
    if (verb == "RPUSH" && now_ != Flaw::kTornAppends) lists_[words[1]].push_back({Type::kBulk, words[2], {}});
    if (verb == "DECRBY") add(-1);
    if (verb == "INCRBY" && now_ != Flaw::kTornTransfer) add(1);
    if (verb == "RENAME") strings_[words[2]] = strings_[words[1]];
    if (verb == "RENAME" && now_ != Flaw::kRenameCopies) strings_.erase(words[1]);
    if (verb != "MSET") return;
    for (size_t i = now_ == Flaw::kTornMset ? 3 : 1; i < words.size(); i += 2) strings_[words[i]] = words[i + 1];
  }

  const Flaw flaw_;
  Flaw now_ = Flaw::kNone;
  Rng rng_{7};
  std::map<std::string, std::string> strings_;
  std::map<std::string, std::vector<RespReply>> lists_;
};

// One request of ten loses its replies.
TransactionLoad load_against(Flaw flaw) {
  TransactionLoad load({.prefix = "t:", .ordered_clients = 1, .large_share = 0.1}, Rng(1));
  ToyStore store(flaw);
  Rng rng(2);
  for (int64_t round = 0; !load.has_final_reads(); ++round) {
    if (round == 3000) load.begin_final_reads();
    for (TransactionLoad::Request& first : load.draw(1, 2 * round)) {
      for (std::optional request = std::move(first); request; request = load.finish(*request, 2 * round + 1)) {
        store.answer(*request);
        if (rng.chance(0.1)) request->replies.clear();
      }
    }
  }
  return load;
}

TEST(TransactionLoad, a_serial_store_passes_every_kind_of_load) {
  const TransactionLoad load = load_against(Flaw::kNone);
  EXPECT_EQ(load.check(), "");
  EXPECT_EQ(load.bank_total(), TransactionLoad::kBankTotal);
  const TransactionCounts& counts = load.counts();
  for (const uint64_t count : {counts.unknown, counts.list_transactions, counts.large_reads, counts.msets,
                               counts.transfers, counts.renames, counts.audits}) {
    EXPECT_GT(count, 10u) << to_text(counts);
  }
}

TEST(TransactionLoad, each_flaw_of_a_store_is_found) {
  using ::testing::HasSubstr;
  EXPECT_THAT(load_against(Flaw::kTornMset).check(), HasSubstr("MGET sees different values"));
  EXPECT_THAT(load_against(Flaw::kTornTransfer).check(), HasSubstr("instead of 5000"));
  EXPECT_THAT(load_against(Flaw::kTornAppends).check(), HasSubstr("not strictly serializable"));
  EXPECT_THAT(load_against(Flaw::kRenameCopies).check(), HasSubstr("exactly one token"));
  EXPECT_THAT(load_against(Flaw::kNullExec).check(), HasSubstr("without WATCH was answered with null"));
  EXPECT_THAT(load_against(Flaw::kRefusesAfterRun).check(), HasSubstr("whose transaction was refused"));
}

TEST(TransactionLoad, a_reversed_pipeline_is_a_violation_only_for_an_ordered_client) {
  for (const uint64_t client : {1u, 2u}) {
    TransactionLoad load({.lists = 2, .ordered_clients = 1}, Rng(1));
    ToyStore store(Flaw::kNone);
    for (int64_t round = 0; round < 200; ++round) {
      TransactionLoad::Pipeline pipeline = load.draw(client, 2 * round);
      for (auto each = pipeline.rbegin(); each != pipeline.rend(); ++each) store.answer(*each);
      for (const TransactionLoad::Request& request : pipeline) load.finish(request, 2 * round + 1);
    }
    EXPECT_EQ(load.check().find("connection: it was sent before") != std::string::npos, client == 1) << load.check();
  }
}

TEST(TransactionLoad, the_final_reads_of_an_ordered_client_ask_for_their_order) {
  TransactionLoad load({.ordered_clients = 1}, Rng(1));
  load.begin_final_reads();
  const TransactionLoad::Pipeline pipeline = load.draw(1, 0);
  ASSERT_GT(pipeline.size(), 2u);
  EXPECT_EQ(pipeline.front().type, TransactionLoad::Request::Type::kOrder);
}

TEST(TransactionLoad, crossslot_is_a_violation) {
  TransactionLoad load({}, Rng(1));
  TransactionLoad::Request request = load.draw(1, 0).front();
  request.replies.assign(request.commands, {.type = RespReply::Type::kError, .text = "CROSSSLOT several groups"});
  load.finish(request, 1);
  EXPECT_THAT(load.problem(), HasSubstr("in several groups"));
}

TEST(ListCommands, a_damaged_element_is_noticed) {
  const std::string key = list_key("t:", 1, true, true);
  RespReply reply{.type = RespReply::Type::kBulk};
  for (const uint64_t element : {5u, 12u}) reply.text += command_of({.key = key, .appended = element}).back();
  EXPECT_EQ(elements_of(key, reply), (std::vector<uint64_t>{5, 12}));
  reply.text[100] = '\0';
  EXPECT_EQ(elements_of(key, reply), std::nullopt);
}

TEST(RespReply, is_read_only_when_it_is_complete) {
  const std::string_view bytes = "*4\r\n$2\r\n\r\n\r\n$-1\r\n*1\r\n:7\r\n-ERR no\r\n";
  RespReply reply;
  for (size_t size = 0; size < bytes.size(); ++size) EXPECT_EQ(parse_reply(bytes.substr(0, size), reply), 0u);
  EXPECT_EQ(parse_reply(bytes, reply), bytes.size());
  EXPECT_EQ(to_text(reply), "[??, null, [7], ERR no]");
  EXPECT_EQ(parse_reply(">2\r\n_\r\n%1\r\n+a\r\n:1\r\n", reply), 19u);
  EXPECT_EQ(reply.type, RespReply::Type::kPush);
  EXPECT_EQ(to_text(reply), "[null, [a, 1]]");
  EXPECT_EQ(parse_reply("*1\r\nHTTP/1.1\r\n", reply), 14u);
  EXPECT_EQ(reply.type, RespReply::Type::kInvalid);
}

TEST(RespReply, has_the_same_end_in_whichever_parts_it_comes) {
  const std::string_view bytes = "*4\r\n$2\r\n\r\n\r\n$-1\r\n%1\r\n*0\r\n:7\r\n-ERR no\r\n+next\r\n";
  const size_t end = bytes.find("+next");
  ReplyScanner scanner;
  for (size_t size = 0; size < end; ++size) EXPECT_FALSE(scanner.advance(bytes.substr(0, size)));
  EXPECT_TRUE(scanner.advance(bytes));
  EXPECT_FALSE(scanner.is_invalid());
  EXPECT_EQ(scanner.size(), end);
  for (const char* const wrong : {"*2\r\nHTTP/1.1\r\n", "\r\n", "%9223372036854775807\r\n*3\r\n"}) {
    scanner = {};
    EXPECT_TRUE(scanner.advance(wrong) && scanner.is_invalid()) << wrong;
  }
}

}  // namespace
}  // namespace flux::history
