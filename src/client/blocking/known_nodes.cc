#include "client/blocking/known_nodes.h"

#include <algorithm>
#include <boost/json.hpp>
#include <csignal>

namespace flux::client {
namespace {

constexpr Micros kRefreshEvery = Millis(2'000);
constexpr Micros kNodesAnswerMax = Millis(1'000);

bool has_address(const std::vector<env::Address>& list, const env::Address& address) {
  return std::ranges::find(list, address) != list.end();
}

// Such an address means another machine to each program that uses it.
bool is_of_own_machine(const env::Address& address) {
  const std::string& host = address.host;
  return host.starts_with("127.") || host == "localhost" || host == "::1" || host == "0.0.0.0" || host == "::";
}

std::string text_at(const boost::json::value& value, const char* pointer) {
  boost::system::error_code error;
  const boost::json::value* const found = value.find_pointer(pointer, error);
  return found != nullptr && found->is_string() ? std::string(found->get_string()) : std::string();
}

}  // namespace

KnownNodes::KnownNodes(std::shared_ptr<env::Network> network, std::vector<env::Address> given, Login login)
    : network_(std::move(network)), given_(std::move(given)), login_(std::move(login)) {}

void KnownNodes::start() {
  const std::lock_guard lock(mutex_);
  if (thread_.joinable()) return;
  // The thread inherits the mask, and so leaves all signals to the threads of the program.
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, &before);
  thread_ = std::thread([this] {
    // The nodes of a cluster that has just started announce their addresses one by one.
    for (Micros pause{0}; wait(pause); pause = std::min(2 * pause + Millis(50), kRefreshEvery)) refresh();
  });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

KnownNodes::~KnownNodes() {
  {
    const std::lock_guard lock(mutex_);
    is_stopping_ = true;
  }
  stopped_.notify_one();
  if (thread_.joinable()) thread_.join();
}

std::vector<env::Address> KnownNodes::all() const {
  std::vector<env::Address> nodes = given_;
  const std::lock_guard lock(mutex_);
  nodes.insert(nodes.end(), learned_.begin(), learned_.end());
  return nodes;
}

bool KnownNodes::wait(Micros time) {
  std::unique_lock lock(mutex_);
  return !stopped_.wait_for(lock, time, [this] { return is_stopping_; });
}

std::optional<KnownNodes::Answer> KnownNodes::ask(const env::Address& node) const {
  Result<HttpReply> reply = http(*network_, node, "GET", "/nodes", "", kNodesAnswerMax, login_);
  // Release 0.2 has only this, which needs the right to INFO.
  if (reply.ok() && reply->status == 404) reply = http(*network_, node, "GET", "/status", "", kNodesAnswerMax, login_);
  if (!reply.ok() || reply->status != 200) return std::nullopt;
  boost::system::error_code error;
  const boost::json::value body = boost::json::parse(reply->body, error);
  const boost::json::value* const nodes = body.find_pointer("/nodes", error);
  // A node that is joining knows no cluster yet.
  if (nodes == nullptr || !nodes->is_array() || nodes->get_array().empty()) return std::nullopt;
  Answer answer{.cluster = text_at(body, "/cluster_id"), .nodes = {}};
  for (const boost::json::value& each : nodes->get_array()) {
    const Result<env::Address> address = env::Address::parse(text_at(each, "/http_address"));
    answer.lacks_some = answer.lacks_some || !address.ok();
    if (address.ok() && (!is_of_own_machine(*address) || is_of_own_machine(node))) answer.nodes.push_back(*address);
  }
  return answer;
}

// A node that was removed or is cut off knows old members, so the answers of all nodes count together.
void KnownNodes::refresh() {
  std::vector<env::Address> to_ask = given_, told;
  const auto add_new = [](std::vector<env::Address>& list, const std::vector<env::Address>& more) {
    for (const env::Address& address : more) {
      if (!has_address(list, address)) list.push_back(address);
    }
  };
  add_new(to_ask, members_);
  for (size_t i = 0; i < to_ask.size() && wait(Micros(0)); ++i) {
    const env::Address node = to_ask[i];
    const std::optional<Answer> answer = ask(node);
    if (!answer) continue;
    const std::lock_guard lock(mutex_);
    // The first given node that answers decides which cluster is meant.
    const bool is_given = i < given_.size();
    if (is_given && told.empty() && std::exchange(cluster_, answer->cluster) != answer->cluster) learned_.clear();
    if (answer->cluster != cluster_) {
      std::erase(learned_, node);
      continue;
    }
    if (!is_given) add_new(learned_, {node});
    add_new(told, answer->nodes);
    // A node that has started without a quorum does not even know its own address.
    if (answer->lacks_some) add_new(told, members_);
    add_new(to_ask, answer->nodes);
  }
  if (told.empty()) return;
  members_ = std::move(told);
  const std::lock_guard lock(mutex_);
  std::erase_if(learned_, [this](const env::Address& each) { return !has_address(members_, each); });
}

}  // namespace flux::client
