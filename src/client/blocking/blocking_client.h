// The FluxKV client for programs: plain calls that wait for the answer, from any thread. One object serves the whole
// program. It has one thread and one connection to each node, and sends the requests of several threads together.
//
// Writes whose keys share a slot, or are the same key, are made in a session of the client. So they take effect once,
// however often they are sent until an answer comes (docs/reference/guarantees.md). Other writes end with
// kOutcomeUnknown if the answer is lost.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>

#include "client/blocking/client_network.h"
#include "client/blocking/watch.h"
#include "client/client.h"
#include "client/session_writer.h"
#include "env/posix/epoll_loop.h"
#include "types/call.h"

namespace flux::client {

// The outcome of BlockingClient::transaction().
struct Transacted {
  bool held = false;                        // all guards held, so the commands ran
  std::vector<api::CommandResult> results;  // one for each command, if they ran
  Version version;                          // of all keys that were written
};

class BlockingClient {
 public:
  // Returns once a node has sent the map of the cluster. kUnavailable: no node did so within `request_timeout`.
  // `network` is that of open_network(); null: TCP without TLS.
  static Result<std::unique_ptr<BlockingClient>> connect(ClientOptions options,
                                                         std::shared_ptr<env::Network> network = nullptr);
  // REQUIRES: no call is under way, and no Watch is left.
  ~BlockingClient();
  BlockingClient(const BlockingClient&) = delete;
  BlockingClient& operator=(const BlockingClient&) = delete;

  // nullopt: there is no such key.
  Result<std::optional<std::string>> get(std::string_view key);
  // kStale reads a replica near ClientOptions::site. kSession and kBounded need the arguments that read() takes.
  Result<std::optional<std::string>> get(std::string_view key, api::Consistency consistency);
  Status put(std::string_view key, std::string_view value, api::Expiry expiry = {});
  // Returns whether the key existed.
  Result<bool> erase(std::string_view key);
  // Returns the new value.
  Result<int64_t> increment(std::string_view key, int64_t delta = 1);

  // Runs a command of Redis on keys, given its words: {"RPUSH", "jobs", "a"}.
  // kInvalidArgument: there is no such command here (docs/guides/api.md), its words are wrong, or it would wait.
  Result<types::AnswerTree> execute(const std::vector<std::string_view>& words, api::KeyspaceRef keyspace = {});

  // Runs the commands together, in order, if all guards hold: see api::unchanged(). The error of one command is its
  // result, and the others still run. The keys may be in any groups.
  Result<Transacted> transaction(const std::vector<api::Compare>& guards, const std::vector<api::Command>& commands,
                                 api::KeyspaceRef keyspace = {});

  // Follows the changes of a keyspace, of which the server keeps the recent ones: the first watch makes it begin to.
  // Returns when the place in them is known, so changes made after that are delivered. kNotFound: there is no such
  // keyspace. kInvalidArgument: the place is in the future. Needs the right to `flux.watch` for the prefix.
  Result<std::unique_ptr<Watch>> watch(std::string_view keyspace = api::kDefaultKeyspaceName,
                                       WatchOptions options = {});

  // Any other requests. A request that names a session is sent as it is.
  api::WriteReply write(const api::WriteRequest& request);
  std::unique_ptr<api::OwnedReadReply> read(const api::ReadRequest& request);
  // nullopt: there is no keyspace of that name in the newest map.
  std::optional<api::KeyspaceRef> keyspace(std::string_view name);
  // As Client::nodes_have_version_2().
  bool nodes_have_version_2();

 private:
  BlockingClient(ClientOptions options, std::shared_ptr<env::Network> network);
  void stop();
  api::CommandResult run(const api::Command& command, Status& status);

  const Micros patience_;  // ClientOptions::request_timeout
  const std::shared_ptr<env::Network> network_;
  env::EpollLoop loop_;
  std::unique_ptr<Client> client_;           // used on the loop only
  std::unique_ptr<SessionWriter> sessions_;  // as above
  std::thread thread_;
};

}  // namespace flux::client
