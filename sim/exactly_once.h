// Checks the promise of sessions. However often a request with the same (client, sequence) is sent, it takes effect at
// most once, and exactly once if it was acknowledged. All its answers are the same.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/kv_service.h"
#include "history/operation.h"
#include "world.h"

namespace flux::sim {

// One command of a request, as recorded in the history.
struct Write {
  history::Kind kind = history::Kind::kSet;
  std::string key;
  std::string argument;
};

// Is told of every request and every answer, including late ones. Lists consist of tokens that end with a comma and are
// unique to one request; counters grow by positive numbers. Both are written in sessions only.
class ExactlyOnce {
 public:
  using Report = std::function<void(std::string)>;
  // Whether a flush may have erased what was sent at a time.
  using MayBeErased = std::function<bool(MonoTime sent)>;
  // `window`: the number of replies that a session keeps.
  ExactlyOnce(
      size_t window, Report report, MayBeErased may_be_erased = [](MonoTime) { return false; })
      : window_(window), report_(std::move(report)), may_be_erased_(std::move(may_be_erased)) {}

  // The request is sent for the first time. REQUIRES: the client has no other open request.
  void called(const api::SessionRef& ref, std::vector<Write> writes, MonoTime now = {});
  // One of the attempts was answered.
  void answered(const api::SessionRef& ref, const api::WriteReply& reply);

  // Checks the final value of a key. REQUIRES: every client was answered or has given up its session.
  void check_list(const std::string& key, std::string_view value) const;
  void check_counter(const std::string& key, std::string_view value) const;
  // The keys that were written by this kind of operation.
  std::vector<std::string> keys(history::Kind kind) const;

 private:
  using Name = std::pair<uint64_t, uint64_t>;  // client, sequence
  struct Request {
    std::vector<Write> writes;
    MonoTime sent;
    std::optional<std::string> answer;  // the first one, as text
  };

  bool must_show(const Request& request) const { return request.answer && !may_be_erased_(request.sent); }

  const size_t window_;
  const Report report_;
  const MayBeErased may_be_erased_;
  std::map<Name, Request> requests_;
  std::map<uint64_t, uint64_t> newest_;  // the highest sequence of each client
};

}  // namespace flux::sim
