// The Redis or Valkey from which an import follows.
#pragma once

#include <absl/functional/function_ref.h>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "client/blocking/client_network.h"
#include "tool/resp_client.h"

namespace flux::transfer {

// An error of the server is kPrecondition, or kUnavailable if it may pass. The message has no argument but the first.
Result<tool::RespReply> ask(tool::RespClient& server, const std::vector<std::string>& words);
Status error_of(std::string_view command, std::string_view text);
// The lines of a section of INFO.
Result<std::map<std::string, std::string>> read_info(tool::RespClient& server, const std::string& section);
std::map<std::string, std::string> parse_info(std::string_view text);
// Passes the keys of the selected database to `visit`, page by page. A key may come twice.
Status scan_keys(tool::RespClient& server, absl::FunctionRef<Status(std::vector<std::string> keys)> visit);
// The end of the server's stream of replication.
Result<uint64_t> read_offset(tool::RespClient& server);
// The number of keys in each database that has some. With "expires", the number of those that have a deadline.
Result<std::map<uint64_t, uint64_t>> read_key_counts(tool::RespClient& server, std::string_view kind = "keys");

// A place in the history of a master.
struct StreamPlace {
  std::string history;  // the replication id; empty: none
  uint64_t offset = 0;  // the bytes before it
};

// A server with its share of the keys.
struct Master {
  env::Address address;
  std::map<uint16_t, uint16_t> slots;  // the last slot of each range, by the first; empty: there is no cluster
  bool has_key(std::string_view key) const;
};

// Thread-safe.
class Source {
 public:
  // `url`: HOST, HOST:PORT, or redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]. A password in it replaces
  // `password`.
  static Result<Source> parse(std::string_view url, std::string password, client::TlsFiles tls);

  const env::Address& address() const { return address_; }
  // The database that the URL names; empty: none.
  const std::string& database() const { return database_; }

  // The words of AUTH; empty if there is no password.
  std::vector<std::string> login() const;
  Result<std::unique_ptr<client::Socket>> dial(const env::Address& address, Micros timeout) const;
  Result<std::unique_ptr<tool::RespClient>> connect(const env::Address& address, Micros timeout = Millis(30'000)) const;

  // Asks for the masters, and remembers the nodes of a cluster. Call it before other threads use the source.
  Result<std::vector<Master>> discover();
  // Sorted by their slots.
  Result<std::vector<Master>> masters() const;
  // Returns the address that the master has now, which a failover changes. kDataLoss: its slots have changed.
  Result<env::Address> locate(const Master& master) const;

 private:
  Result<std::vector<Master>> masters_known_to(const env::Address& node) const;

  env::Address address_;
  std::vector<env::Address> other_nodes_;
  std::string user_;
  std::string password_;
  std::string database_;
  std::shared_ptr<env::Network> network_;
};

// kDataLoss: a copy cannot follow keys that move between masters, because their streams have no common order.
Status slots_have_moved();

}  // namespace flux::transfer
