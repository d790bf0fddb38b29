#include "client/blocking/blocking_client.h"

#include <pthread.h>

#include <chrono>
#include <future>
#include <utility>

#include "api/command_scope.h"
#include "api/key_text.h"
#include "base/entropy.h"
#include "commands/table.h"
#include "commands/tree_call.h"
#include "env/posix/tcp_network.h"

namespace flux::client {
namespace {

// The name of a keyspace, as far as a command needs it: to see whether the database that it names is another one.
std::string_view name_in(BlockingClient& client, commands::Arguments words, api::KeyspaceRef keyspace) {
  if (keyspace.is_default()) return api::kDefaultKeyspaceName;
  const commands::Command* const command = words.empty() ? nullptr : commands::data_table().find(words);
  const auto database = command != nullptr ? database_named_by(*command, words) : std::nullopt;
  return database && client.keyspace(*database) == keyspace ? *database : "\n";  // no keyspace has that name
}

// The nodes judge the rights of the client, and whether the cluster has a command.
class CommandCall final : public commands::TreeCall {
 public:
  CommandCall(BlockingClient& client, api::KeyspaceRef keyspace, std::string_view name)
      : TreeCall(keyspace, name), client_(client) {}

  Result<types::AnswerTree> answer_to(commands::Arguments words) {
    FLUX_TRY(std::optional<types::AnswerTree> at_once, run(words));
    return at_once ? *std::move(at_once) : std::move(received_);
  }

 private:
  Status admit(const commands::Command&, commands::Arguments) override { return {}; }
  Status send(api::WriteRequest request, commands::TreeFormat format) override {
    FLUX_TRY(received_, format(client_.write(request)));
    return {};
  }
  Status send(api::ReadRequest request, commands::TreeFormat format) override {
    FLUX_TRY(received_, format(client_.read(request)->view()));
    return {};
  }
  WallMillis wall_now() const override {
    const auto now = std::chrono::duration_cast<Millis>(std::chrono::system_clock::now().time_since_epoch());
    return WallMillis(static_cast<uint64_t>(now.count()));
  }
  bool may_select(std::string_view) override { return true; }
  Result<api::KeyspaceRef> find_keyspace(std::string_view name) override {
    if (const std::optional<api::KeyspaceRef> found = client_.keyspace(name)) return *found;
    return Status(ErrorCode::kNotFound, "no such keyspace");
  }
  bool has_version_2() override { return client_.nodes_have_version_2(); }
  Status check_version(ClusterVersion) override { return {}; }

  BlockingClient& client_;
  types::AnswerTree received_;
};

}  // namespace

BlockingClient::BlockingClient(ClientOptions options, std::shared_ptr<env::Network> network)
    : patience_(options.request_timeout),
      network_(std::move(network)),
      client_(std::make_unique<Client>(loop_, *network_, std::move(options), Rng(system_entropy()))),
      sessions_(std::make_unique<SessionWriter>(loop_, *client_, Rng(system_entropy()))) {}

Result<std::unique_ptr<BlockingClient>> BlockingClient::connect(ClientOptions options,
                                                                std::shared_ptr<env::Network> network) {
  if (options.endpoints.empty()) return Status(ErrorCode::kInvalidArgument, "no endpoint is given");
  if (network == nullptr) network = std::make_shared<env::TcpNetwork>();
  const Micros patience = options.request_timeout;
  std::unique_ptr<BlockingClient> client(new BlockingClient(std::move(options), std::move(network)));
  auto known = std::make_shared<std::promise<void>>();
  client->client_->on_first_map([known] { known->set_value(); });
  client->thread_ = std::thread([loop = &client->loop_] { loop->run(); });
  pthread_setname_np(client->thread_.native_handle(), "flux-client");
  if (known->get_future().wait_for(patience) != std::future_status::ready) {
    client->stop();
    const Status& why = client->client_->refusal();
    if (why.code() == ErrorCode::kUnauthenticated) return why;
    return Status(ErrorCode::kUnavailable, "no node answered in time; the endpoints should be those of --listen-wire" +
                                               (why.ok() ? std::string() : " (" + why.message() + ")"));
  }
  return client;
}

BlockingClient::~BlockingClient() { stop(); }

void BlockingClient::stop() {
  if (!thread_.joinable()) return;
  loop_.stop();
  thread_.join();
}

api::WriteReply BlockingClient::write(const api::WriteRequest& request) {
  std::promise<api::WriteReply> answer;
  loop_.post([this, &request, &answer] {
    sessions_->write(request, [&answer](api::WriteReply reply) { answer.set_value(std::move(reply)); });
  });
  return answer.get_future().get();
}

std::unique_ptr<api::OwnedReadReply> BlockingClient::read(const api::ReadRequest& request) {
  std::promise<std::unique_ptr<api::OwnedReadReply>> answer;
  loop_.post([this, &request, &answer] {
    client_->read(request, [&answer](const api::ReadReply& reply) {
      answer.set_value(std::make_unique<api::OwnedReadReply>(reply));
    });
  });
  return answer.get_future().get();
}

std::optional<api::KeyspaceRef> BlockingClient::keyspace(std::string_view name) {
  std::promise<std::optional<api::KeyspaceRef>> answer;
  loop_.post([this, name, &answer] { answer.set_value(client_->keyspace(name)); });
  return answer.get_future().get();
}

bool BlockingClient::nodes_have_version_2() {
  std::promise<bool> answer;
  loop_.post([this, &answer] { answer.set_value(client_->nodes_have_version_2()); });
  return answer.get_future().get();
}

Result<std::unique_ptr<Watch>> BlockingClient::watch(std::string_view keyspace, WatchOptions options) {
  const std::optional<api::KeyspaceRef> ref = this->keyspace(keyspace);
  if (!ref) return Status(ErrorCode::kNotFound, "there is no keyspace '" + api::key_text(keyspace) + "'");
  // Clocks may differ a little.
  constexpr std::chrono::minutes kAheadMax(1);
  const auto latest = std::chrono::ceil<Millis>((std::chrono::system_clock::now() + kAheadMax).time_since_epoch());
  if (options.after && wall_of(*options.after).value() > static_cast<uint64_t>(latest.count())) {
    return Status(ErrorCode::kInvalidArgument, "a watch cannot begin in the future");
  }
  auto watch = std::make_unique<Watch>(loop_, *ref, [this, ref = *ref, options = std::move(options)] {
    return api::with_gaps_between_timelines(client_->watch(ref, options.after, options.prefix), options.timeline);
  });
  FLUX_RETURN_IF_ERROR(watch->begin(patience_));
  return watch;
}

api::CommandResult BlockingClient::run(const api::Command& command, Status& status) {
  api::WriteReply reply = write({.commands = std::span(&command, 1)});
  status = std::move(reply.status);
  if (!status.ok()) return {};
  api::CommandResult result = std::move(reply.results.at(0));
  if (result.code != ErrorCode::kOk) status = Status(result.code, result.value);
  return result;
}

Result<std::optional<std::string>> BlockingClient::get(std::string_view key) {
  return get(key, api::Consistency::kDefault);
}

Result<std::optional<std::string>> BlockingClient::get(std::string_view key, api::Consistency consistency) {
  const std::unique_ptr<api::OwnedReadReply> reply =
      read({.what = api::GetRequest{.keys = std::span(&key, 1)}, .consistency = consistency});
  const api::ReadReply& view = reply->view();
  if (!view.status.ok()) return view.status;
  if (view.items.size() != 1) return Status(ErrorCode::kCorruption, "the answer does not have exactly one value");
  if (!view.items[0].found) return std::optional<std::string>();
  return std::optional(std::string(view.items[0].value));
}

Status BlockingClient::put(std::string_view key, std::string_view value, api::Expiry expiry) {
  Status status;
  run(api::Put{.key = key, .value = value, .expiry = expiry}, status);
  return status;
}

Result<bool> BlockingClient::erase(std::string_view key) {
  Status status;
  const api::CommandResult result = run(api::Delete{.key = key}, status);
  if (!status.ok()) return status;
  return result.applied;
}

Result<types::AnswerTree> BlockingClient::execute(const std::vector<std::string_view>& words,
                                                  api::KeyspaceRef keyspace) {
  return CommandCall(*this, keyspace, name_in(*this, words, keyspace)).answer_to(words);
}

Result<Transacted> BlockingClient::transaction(const std::vector<api::Compare>& guards,
                                               const std::vector<api::Command>& commands, api::KeyspaceRef keyspace) {
  std::vector<api::Command> program(guards.begin(), guards.end());
  if (guards.empty()) {
    const api::CommandScope first = commands.empty() ? api::CommandScope() : api::scope_of(commands.front());
    if (first.keys().empty()) return invalid_argument("a transaction must begin with a guard or a command on a key");
    program.push_back(api::declared(first.keys().front().key));
  }
  const auto compares = static_cast<uint32_t>(program.size());
  program.insert(program.end(), commands.begin(), commands.end());
  api::WriteReply reply = write({.commands = program, .keyspace = keyspace, .branches = {.compares = compares}});
  FLUX_RETURN_IF_ERROR(reply.status);
  const auto own = reply.results.begin() + compares;
  if (!std::all_of(reply.results.begin(), own, [](const api::CommandResult& guard) { return guard.applied; })) {
    return Transacted();
  }
  return Transacted{.held = true,
                    .results = {std::move_iterator(own), std::move_iterator(reply.results.end())},
                    .version = reply.position.version};
}

Result<int64_t> BlockingClient::increment(std::string_view key, int64_t delta) {
  Status status;
  const api::CommandResult result = run(api::Increment{.key = key, .delta = delta}, status);
  if (!status.ok()) return status;
  return result.integer;
}

}  // namespace flux::client
