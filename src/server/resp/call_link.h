// A session, as the handlers of src/commands see its client.
#pragma once

#include "server/resp/command.h"

namespace flux::server::resp {

class CallLink final : public commands::Connection {
 public:
  explicit CallLink(Session& session) : session_(session) {}

  bool has_version_2() override;
  Status check_version(ClusterVersion version) override;
  bool may_fetch_value(std::string_view key) override;
  bool is_subscriber() override;
  void wait_for_element(const types::Row& row, Arguments arguments) override;
  void read_as_of(std::string_view key, std::string_view at) override;

 private:
  Session& session_;
};

}  // namespace flux::server::resp
