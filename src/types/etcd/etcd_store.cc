#include "types/etcd/etcd_store.h"

namespace flux::types::etcd {
namespace {

std::string_view generation_of(Context& context, const Record* record) {
  return record != nullptr ? context.take(read_head(*record)).body : std::string_view();
}

}  // namespace

EtcdStore::EtcdStore(Context& context, std::string_view encoded_key, const Record* record)
    : Value(context, record),
      pages_(context, encoded_key),
      parts_(context, encoded_key, generation_of(context, record)) {
  if (record != nullptr) load(*record);
}

void EtcdStore::load(const Record& record) {
  head_ = parts_.decode<Head>(pages_.load(record, context().take(read_head(record))));
}

Supply EtcdStore::supply(const Wanted& wanted) const {
  const Result<int64_t> seen = read_fields<int64_t>(wanted.after.value_or(""), "a revision");
  return {.waiters = !seen.ok() || head_.revision > *seen ? Supply::kForAll : 0};
}

std::string EtcdStore::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  Encoder out(contents);
  if (cursor.empty()) {
    std::string head;
    append_head(head, {.body = "none"});  // the copy gets a generation of its own
    pages_.share(parts_.generation());
    pages_.append_to_head(head, write_fields(head_));
    out.bytes({}), out.bytes(head);
  }
  std::string next;
  const size_t before = contents.size();
  parts_.walk(cursor, {}, [&](std::string_view name, std::string_view value) {
    if (contents.size() > before && contents.size() + value.size() > bytes) return next = name, false;
    return out.bytes(name), out.bytes(value), true;
  });
  return next;
}

void EtcdStore::import_piece(std::string_view contents) {
  const api::Strings pairs = read_piece(contents, 2);
  for (size_t i = 0; i < pairs.size(); i += 2) {
    if (pairs[i].size() > kHomeAndNameBytesMax) return context().fail(invalid_argument("a part has too long a name"));
    pairs[i].empty() ? load({.value = pairs[i + 1], .type = kType, .is_spread = true})
                     : parts_.put(pairs[i], pairs[i + 1]);
  }
  head_.is_loaded = true;
  head_.timeline = 0;  // it has counted the recoveries of another cluster
}

std::optional<Record> EtcdStore::finish() {
  pages_.share(parts_.generation());
  pages_.flush();
  // A leader estimates the work of a command by the average size of an element.
  append_head(record_, {.count = head_.events, .bytes = head_.bytes + pages_.bytes(), .body = pages_.generation()});
  pages_.append_to_head(record_, write_fields(head_));
  return Record{.value = record_, .type = kType, .is_spread = true};
}

}  // namespace flux::types::etcd
