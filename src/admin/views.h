// The answers for operators, and their fields. Keys are in the notation of api/key_text.h.
#pragma once

#include <string>
#include <vector>

#include "admin/fields.h"
#include "api/admin_service.h"
#include "api/survey.h"
#include "api/upkeep.h"

namespace flux::admin {

void describe(api::NodeStatus& status, Fields& io);         // GET /status
void describe(api::ClusterView& view, Fields& io);          // GET /cluster
void describe(api::ReplicationStatus& status, Fields& io);  // GET /cluster/replication
void describe(api::UpgradeStatus& status, Fields& io);      // GET /cluster/upgrade
void describe(api::LoadMap& load, Fields& io);              // GET /cluster/load
void describe(api::RepairStep& step, Fields& io);           // POST /cluster/clock/repair
void describe(api::ClusterReply& reply, Fields& io);        // a change that was accepted
void describe(api::PlanView& plan, Fields& io);

// The first and the last slot of a shard. REQUIRES: its keyspace has the kind hash.
std::vector<uint16_t> slots_of(const api::ShardView& shard);

// GET /cluster/backups
struct Backups {
  struct Backup {
    api::RepositoryId repository;
    api::BackupReport report;
    uint64_t age_ms = 0;  // of its newest cut
  };
  std::vector<Backup> backups;
  std::optional<std::string> restoring;  // the repository of a whole restore that has not ended
};
void describe(Backups& all, Fields& io);
std::string hex_id(uint64_t id);

// GET /cluster/scrubs
struct Scrubs {
  struct Group {
    GroupId id;
    api::ScrubRecord record;
    bool has_diverged = false;
  };
  uint64_t every_ms = 0;
  std::vector<Group> groups;
};
void describe(Scrubs& scrubs, Fields& io);

// GET /debug/slow and /cluster/slow
struct SlowRequests {
  struct Request {
    api::SlowRequest slow;
    std::string outcome{to_string(slow.outcome)};  // a word, because another release may have more codes
    std::string wait{slow.wait.why != api::Wait::kNone ? to_string(slow.wait.why) : ""};  // likewise
    std::string node = {};                                                                // empty: the one that answers
  };
  std::vector<Request> requests;  // the newest first
};
void describe(SlowRequests& all, Fields& io);

// GET /cluster/findings. The texts are those of doctor/finding.h.
struct Diagnosis {
  struct Finding {
    std::string kind, severity, title, cause, command;
  };
  std::string state;
  std::string summary;
  std::vector<Finding> findings;
  WallMillis now;
  NodeId node;                         // the one that answers
  std::vector<api::NodeAnswer> nodes;  // their reports are not read back
  api::ClusterView cluster;
};
void describe(Diagnosis& diagnosis, Fields& io);

// GET /cluster/samples; is not read back.
struct Samples {
  std::vector<api::NodeAnswer> nodes;
};
void describe(Samples& samples, Fields& io);

}  // namespace flux::admin
