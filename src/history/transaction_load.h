// A load of transactions over unrelated keys: draws the requests, and checks the replies. The caller does the sending.
//
// The keys have no hashtags, so they spread over all groups. There are four kinds of load:
//   - Lists: appends and reads, by MULTI, by scripts with and without declared keys, by MGET and by plain commands. A
//     list is a Redis list, or a string that APPEND extends. list_append.h checks their history.
//   - Copies: MSET writes one new value to a fixed set of keys. Every MGET must see equal values.
//   - A bank: transfers by MULTI, with and without WATCH. Every MGET of the accounts must see the same total.
//   - A token that RENAME moves between a few keys. Every MGET of them must see it exactly once.
// In all kinds, EXEC may answer null only after WATCH, and nothing may get CROSSSLOT.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/rng.h"
#include "history/list_append.h"
#include "history/resp_reply.h"

namespace flux::history {

struct TransactionLoadOptions {
  std::string prefix;  // the beginning of all keys; nothing else may use it
  size_t lists = 6;    // in use at a time
  size_t pipeline_max = 4;
  uint64_t ordered_clients = 0;  // the clients up to this number ask that their pipelines keep their order over groups
  bool strings_only = false;     // false: half of the lists are Redis lists
  // The elements of a large list are padded, so that the store keeps the list in parts.
  double large_share = 0;  // of the lists
  size_t large_lists_max = SIZE_MAX;
};

// Plain numbers, which can be sent between processes.
struct TransactionCounts {
  // Requests by outcome. A transaction is one request.
  uint64_t ok = 0;
  uint64_t failed = 0;
  uint64_t unknown = 0;
  // The requests that succeeded, by kind.
  uint64_t list_transactions = 0;
  uint64_t large_reads = 0;  // reads of a list above 16 KiB
  uint64_t msets = 0;
  uint64_t transfers = 0;
  uint64_t renames = 0;
  uint64_t audits = 0;  // MGETs of the copies, the accounts or the token

  TransactionCounts& operator+=(const TransactionCounts& other);
};
std::string to_text(const TransactionCounts& counts);

// All clients share one TransactionLoad. It is not thread-safe.
class TransactionLoad {
 public:
  static constexpr size_t kAccounts = 5;
  static constexpr int64_t kBankTotal = 5000;

  // The client sends `bytes`, and collects one reply for each command. The other fields belong to the load.
  struct Request {
    std::string bytes;
    size_t commands = 0;
    std::vector<RespReply> replies;

    enum class Type : uint8_t {
      kSetUp,  // creates the accounts and the token
      kOrder,  // begins a pipeline of an ordered client
      kLists,
      kWriteCopies,
      kReadCopies,
      kTransfer,
      kWatch,  // the first round of a transfer with WATCH; one of the next two follows
      kWatchedTransfer,
      kUnwatch,
      kReadBank,
      kMoveToken,
      kFindToken,
    } type = Type::kLists;
    uint64_t client = 0;
    bool is_multi = false;
    bool is_single = false;  // kLists: the reply is that of the only step, not an array
    size_t index = 0;        // kLists: in the history. kWriteCopies: the value
    size_t from = 0;         // an account, or a place of the token
    size_t to = 0;
    int64_t amount = 0;

    bool is_answered() const { return replies.size() == commands; }
  };
  // Requests that a client sends together, on one connection.
  using Pipeline = std::vector<Request>;

  TransactionLoad(TransactionLoadOptions options, Rng rng);

  // Draws a client's next requests. The client must send them at once, and pass them to finish() in the end.
  Pipeline draw(uint64_t client, int64_t now_us);
  // Records and checks the outcome of a request. A request that lacks replies has an unknown outcome; the client must
  // close its connection then. The result is the next round of a transaction: the client must send it on the same
  // connection before any other request. Only the last request of a pipeline has a next round.
  std::optional<Request> finish(const Request& request, int64_t now_us);

  // Ends the load: from now on, draw() returns reads of the keys that have no final read yet. It returns nothing once
  // all of these have succeeded. REQUIRES: all requests are finished, and only one client goes on.
  void begin_final_reads();
  bool has_final_reads() const { return unread_ && unread_->empty(); }

  // Call it before a FLUSHALL is sent. The history so far is checked now. Later, lists are not judged. The copies
  // must still be equal, the bank has all of its money or none, and no second token may appear.
  void expect_flushes();

  // The first violation that a single reply has shown; empty if there is none.
  const std::string& problem() const { return problem_; }
  // Returns problem(), or else the anomaly in the history of the lists; empty if there is none.
  std::string check() const;

  const TransactionCounts& counts() const { return counts_; }
  // The sum of the accounts in the latest read; nullopt if none has succeeded.
  std::optional<int64_t> bank_total() const { return bank_total_; }

 private:
  using Type = Request::Type;
  struct List {
    std::string key;
    size_t appends_left = 0;
  };
  // A final read: of a list, or else of the keys that `type` names.
  struct Unread {
    Type type = Type::kLists;
    std::string key;

    bool operator==(const Unread&) const = default;
  };
  enum class Form : uint8_t { kPlain, kMget, kMulti, kScript, kUndeclaredScript };
  enum class SetUp : uint8_t { kDue, kUnderWay, kDone };
  enum class Copy : uint8_t { kSent, kRefused, kSeen };

  Request draw_request(uint64_t client, int64_t now_us);
  Request draw_lists(uint64_t client, int64_t now_us);
  ListStep draw_step(bool reads);
  Request draw_transfer();
  Request set_up();
  Request audit(Type type) const;
  Pipeline draw_final_reads(uint64_t client, int64_t now_us);
  void renew(size_t slot);
  // Adds a transaction to the history, and returns its request.
  Request record(uint64_t client, int64_t now_us, Form form, std::vector<ListStep> steps);
  std::vector<std::string> keys_of(Type type) const;
  std::string account(size_t index) const;
  std::string token_place(size_t index) const;

  Outcome outcome_of(const Request& request);
  void finish_lists(const Request& request, Outcome outcome, int64_t now_us);
  bool take_result(ListStep& step, const RespReply& reply);
  Request second_round(const Request& watch, Outcome outcome);
  void check_copies(const Request& request);
  void mark_copy(const Request& request, size_t value, Copy state);
  void check_bank(const Request& request);
  void check_token(const Request& request);
  void report(const Request& request, std::string_view what);

  const TransactionLoadOptions options_;
  Rng rng_;
  std::vector<List> lists_;  // those in use; the even indexes always have strings
  std::vector<std::string> list_keys_;
  size_t large_lists_ = 0;
  uint64_t elements_ = 0;
  std::vector<ListTransaction> history_;
  std::map<uint64_t, uint64_t> last_in_order_;  // by ordered client: the number of its newest acknowledged transaction
  std::vector<Copy> copies_;                    // by value
  std::set<uint64_t> may_watch_;                // the clients whose last UNWATCH was refused
  SetUp set_up_ = SetUp::kDue;
  bool expects_flushes_ = false;
  uint64_t token_generation_ = 0;
  size_t token_at_ = 0;  // as last seen
  std::optional<int64_t> bank_total_;
  std::optional<std::vector<Unread>> unread_;  // nullopt: the final reads have not begun
  TransactionCounts counts_;
  std::string problem_;
};

}  // namespace flux::history
