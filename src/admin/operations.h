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

struct EtcdStore {
  struct Door {
    std::string node;
    uint64_t connections = 0;
    uint64_t watchers = 0;
  };
  std::string keyspace;
  uint64_t revision = 0;
  uint64_t compacted = 0;
  uint64_t keys = 0;
  uint64_t leases = 0;
  uint64_t bytes = 0;
  bool is_importing = false;
  std::string problem = {};  // why the store has not answered; the numbers are 0 then
  std::vector<Door> doors = {};
};
void describe(EtcdStore& store, Fields& io);
struct EtcdStoreList {
  std::vector<EtcdStore> stores;
  std::vector<std::string> missing_nodes;
};
void describe(EtcdStoreList& list, Fields& io);
struct EtcdStoreName {
  std::string store = "default";
};
void describe(EtcdStoreName& name, Fields& io);
struct EtcdQuestion : EtcdStoreName {
  std::string prefix;
  std::string from;
};
void describe(EtcdQuestion& question, Fields& io);
// The id of a lease is hexadecimal, as etcdctl has it.
struct EtcdContents {
  struct Key {
    std::string key;
    uint64_t revision = 0;
    uint64_t version = 0;
    uint64_t bytes = 0;
    std::string lease;  // empty: none
  };
  struct Lease {
    std::string id;
    uint64_t seconds = 0;
    uint64_t seconds_left = 0;
  };
  std::vector<Key> keys = {};
  std::string next = {};  // for EtcdQuestion::from; empty after the last key
  std::vector<Lease> leases = {};
};
void describe(EtcdContents& contents, Fields& io);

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
