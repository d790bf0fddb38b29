// The requests and answers of the operations in server/operations.h.
#pragma once

#include <string>
#include <vector>

#include "admin/fields.h"
#include "api/survey.h"

namespace flux::admin {

// In these answers, `missing_nodes` names the nodes that did not answer, or run an older release.
struct AuditStream {
  struct Line {
    std::string node;
    api::AuditEvent event;
  };
  std::vector<Line> events;  // the newest first
  std::vector<std::string> missing_nodes;
};
void describe(AuditStream::Line& line, Fields& io);
void describe(AuditStream& stream, Fields& io);

struct SettingList {
  // The nodes at which a setting has the same state.
  struct Row {
    api::SettingState state;
    std::vector<std::string> nodes;
    bool differs = false;  // another node has another value
  };
  std::vector<Row> settings;  // by name
  std::vector<std::string> missing_nodes;
};
void describe(SettingList& list, Fields& io);

struct BusyKeyList {
  struct Key {
    std::string keyspace;
    std::string key;
    uint64_t requests_per_second = 0;
  };
  std::vector<Key> keys;  // the busiest first
  std::vector<std::string> missing_nodes;
};
void describe(BusyKeyList& list, Fields& io);

struct QuotaList {
  std::vector<api::QuotaUse> quotas;
};
void describe(QuotaList& list, Fields& io);

struct StopQuestion {
  std::string node;
};
void describe(StopQuestion& question, Fields& io);
// As doctor::StopVerdict.
struct StopAnswer {
  std::vector<std::string> waits_for;
  std::vector<std::string> pauses;
};
void describe(StopAnswer& answer, Fields& io);

struct UserName {
  std::string name;
};
void describe(UserName& user, Fields& io);
struct UserEdit {
  std::string name;
  std::vector<std::string> rules;
};
void describe(UserEdit& edit, Fields& io);
struct UserTest {
  std::string name;
  std::vector<std::string> command;
};
void describe(UserTest& test, Fields& io);
struct UserVerdict {
  bool allowed = false;
  std::string reason;
};
void describe(UserVerdict& verdict, Fields& io);

struct Nothing {};
inline void describe(Nothing&, Fields&) {}

}  // namespace flux::admin
