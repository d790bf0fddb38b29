#include "admin/operations.h"

#include "base/progress.h"

namespace flux::admin {

void describe(AuditStream::Line& line, Fields& io) {
  io.title("AuditEvent");
  io.derived("time", date_time_text(line.event.at));
  io.field("time_ms", line.event.at);
  io.field("node", line.node);
  io.field("user", line.event.user);
  io.field("address", line.event.address);
  io.field("door", line.event.door);
  io.field("action", line.event.action);
  io.field("details", line.event.details);
  io.field("outcome", line.event.outcome);
  io.field("count", line.event.count);
}

void describe(AuditStream& stream, Fields& io) {
  io.title("AuditStream");
  io.field("events", stream.events);
  io.field("missing_nodes", stream.missing_nodes);
}

void describe(SettingList& list, Fields& io) {
  io.title("SettingList");
  io.list("settings", list.settings, [](SettingList::Row& row, Fields& of) {
    of.title("SettingState");
    of.field("name", row.state.name);
    of.field("value", row.state.value);
    of.field("source", row.state.source);
    of.field("changes", row.state.changes);
    of.field("note", row.state.note);
    of.field("nodes", row.nodes);
    of.field("differs", row.differs);
  });
  io.field("missing_nodes", list.missing_nodes);
}

void describe(BusyKeyList& list, Fields& io) {
  io.title("BusyKeyList");
  io.list("keys", list.keys, [](BusyKeyList::Key& key, Fields& of) {
    of.title("BusyKey");
    of.field("keyspace", key.keyspace);
    of.field("key", key.key, {.is_key = true});
    of.field("requests_per_second", key.requests_per_second);
  });
  io.field("missing_nodes", list.missing_nodes);
}

void describe(QuotaList& list, Fields& io) {
  io.title("QuotaList");
  io.list("quotas", list.quotas, [](api::QuotaUse& use, Fields& of) {
    of.title("QuotaUse");
    of.field("keyspace", use.keyspace);
    of.field("bytes", use.used.bytes);
    of.field("bytes_max", use.limit.bytes);
    of.field("keys", use.used.keys);
    of.field("keys_max", use.limit.keys);
    of.field("rate", use.used.rate);
    of.field("rate_max", use.limit.rate);
    of.field("complete", use.is_complete);
    of.field("evicts", use.evicts);
    of.derived("full", use.is_full());
  });
}

void describe(StopQuestion& question, Fields& io) { io.required("node", question.node, "Name or id of the node"); }

void describe(StopAnswer& answer, Fields& io) {
  io.title("StopAnswer");
  io.derived("can_stop", answer.waits_for.empty() && answer.pauses.empty());
  io.field("waits_for", answer.waits_for);
  io.field("pauses", answer.pauses);
}

void describe(EtcdStore& store, Fields& io) {
  io.title("EtcdStore");
  io.field("keyspace", store.keyspace);
  io.field("revision", store.revision);
  io.field("compacted", store.compacted);
  io.field("keys", store.keys);
  io.field("leases", store.leases);
  io.field("bytes", store.bytes);
  io.field("importing", store.is_importing);
  io.field("problem", store.problem);
  io.list("doors", store.doors, [](EtcdStore::Door& door, Fields& of) {
    of.title("EtcdDoor");
    of.field("node", door.node);
    of.field("connections", door.connections);
    of.field("watchers", door.watchers);
  });
}

void describe(EtcdStoreList& list, Fields& io) {
  io.title("EtcdStoreList");
  io.field("stores", list.stores);
  io.field("missing_nodes", list.missing_nodes);
}

void describe(EtcdStoreName& name, Fields& io) { io.optional("store", name.store, "Name of the etcd store"); }

void describe(EtcdQuestion& question, Fields& io) {
  describe(static_cast<EtcdStoreName&>(question), io);
  io.optional("prefix", question.prefix, "Only the keys that begin so", {.is_key = true, .may_be_empty = true});
  io.optional("from", question.from, "The field `next` of the page before", {.is_key = true, .may_be_empty = true});
}

void describe(EtcdContents& contents, Fields& io) {
  io.title("EtcdContents");
  io.list("keys", contents.keys, [](EtcdContents::Key& key, Fields& of) {
    of.title("EtcdKey");
    of.field("key", key.key, {.is_key = true});
    of.field("revision", key.revision);
    of.field("version", key.version);
    of.field("bytes", key.bytes);
    of.field("lease", key.lease);
  });
  io.field("next", contents.next, {.is_key = true});
  io.list("leases", contents.leases, [](EtcdContents::Lease& lease, Fields& of) {
    of.title("EtcdLease");
    of.field("id", lease.id);
    of.field("seconds", lease.seconds);
    of.field("seconds_left", lease.seconds_left);
  });
}

void describe(UserName& user, Fields& io) { io.required("name", user.name, "Name of the user"); }

void describe(UserEdit& edit, Fields& io) {
  io.required("name", edit.name, "Name of the user");
  io.optional("rules", edit.rules, "As ACL SETUSER takes them");
}

void describe(UserTest& test, Fields& io) {
  io.required("name", test.name, "Name of the user");
  io.required("command", test.command, "The words of a command of Redis", {.may_be_empty = true});
  if (test.command.empty()) io.refuse("\"command\" has no words");
}

void describe(UserVerdict& verdict, Fields& io) {
  io.title("UserVerdict");
  io.field("allowed", verdict.allowed);
  io.field("reason", verdict.reason);
}

}  // namespace flux::admin
