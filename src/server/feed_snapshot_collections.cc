#include "server/feed_snapshot_collections.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "api/limits.h"
#include "types/stream_contents.h"

namespace flux::server {
namespace {

// Most collections are small, so several share the wait for a quorum.
constexpr size_t kCollectionsAtOnce = 8;
constexpr uint64_t kHashPageFields = 1'000;
constexpr int kListAttemptsMax = 3;

std::string hash_scan_from(std::string_view cursor) {
  api::HashScan scan{.count = kHashPageFields};
  std::from_chars(cursor.data(), cursor.data() + cursor.size(), scan.cursor);
  return write_fields(scan);
}

}  // namespace

void CollectionReader::add(const api::Change& read) {
  collections_.push_back({.encoded_key = std::string(read.key),
                          .read = {.kind = api::ChangeKind::kRead,
                                   .version = read.version,
                                   .previous = read.previous,
                                   .deadline = read.deadline,
                                   .type = read.type}});
}

void CollectionReader::next(Done done) {
  done_ = std::move(done);
  page_ = std::make_shared<KeysPage>();
  asked_ = std::min(collections_.size(), kCollectionsAtOnce);
  for (size_t i = 0; i < asked_; ++i) ask(collections_[i]);
}

void CollectionReader::ask(Collection& collection) {
  const std::array<std::string_view, 1> keys = {api::decoded_key(collection.encoded_key)};
  // Nodes of all cluster versions answer kHashScan.
  const bool is_hash = collection.read.type == api::ValueType::kHash;
  const std::string arguments = is_hash ? hash_scan_from(collection.cursor) : collection.cursor;
  const api::Query query{.aspect = is_hash ? api::Aspect::kHashScan : api::Aspect::kPiece, .arguments = arguments};
  kv_.read({.what = api::GetRequest{.keys = keys, .query = query},
            .keyspace = keyspace_,
            .consistency = api::Consistency::kLinearizable},
           lifetime_.guard([this, &collection](const api::ReadReply& reply) {
             if (Status status = take(collection, reply); !status.ok()) status_ = std::move(status);
             if (--asked_ > 0) return;
             const auto begin = collections_.begin();
             const auto end = begin + static_cast<ptrdiff_t>(std::min(collections_.size(), kCollectionsAtOnce));
             collections_.erase(std::remove_if(begin, end, [](const Collection& each) { return each.is_read; }), end);
             // The callback may destroy the reader.
             std::exchange(done_, nullptr)(std::exchange(status_, {}), std::exchange(page_, nullptr));
           }));
}

Status CollectionReader::take(Collection& collection, const api::ReadReply& reply) {
  const api::ValueType type = collection.read.type;
  const ErrorCode code = reply.status.code();
  const bool has_begun = !collection.cursor.empty();
  const bool is_gone =
      code == ErrorCode::kWrongType || (reply.status.ok() && (!reply.items[0].found || reply.items[0].type != type));
  // A key of another type may refuse the cursor.
  const bool is_refused = code == ErrorCode::kPermissionDenied || (code == ErrorCode::kInvalidArgument && has_begun);
  if (is_refused || (is_gone && type == api::ValueType::kList && collection.attempts > 0)) give_up(collection);
  if (is_refused || is_gone) {
    collection.is_read = true;
    return {};
  }
  FLUX_RETURN_IF_ERROR(reply.status);
  const api::Item& item = reply.items[0];
  // As for a large string, the reader learns only that it must read the key. A Bloom filter does not know its items.
  if (item.value.size() > api::kRequestBytesMax || type == api::ValueType::kBloom) return give_up(collection), Status();
  FLUX_TRY(const api::Strings strings, api::read_strings(item.value));
  if (strings.empty()) return {ErrorCode::kCorruption, "a page of a collection has no cursor"};
  newest_ = std::max(newest_, item.version);
  if (type == api::ValueType::kList && !follow_list(collection, item.version)) return {};
  return add_elements(collection, strings);
}

bool CollectionReader::follow_list(Collection& list, Version version) {
  if (list.cursor.empty()) {
    list.version = version;
    list.elements = 0;
    ++list.attempts;
    list.read.previous = std::max(list.read.previous, version);
  }
  if (version == list.version) return true;
  list.cursor.clear();
  if (list.attempts == kListAttemptsMax) give_up(list);
  return false;
}

Status CollectionReader::add_elements(Collection& collection, const api::Strings& strings) {
  const api::ValueType type = collection.read.type;
  const size_t step = type == api::ValueType::kHash || type == api::ValueType::kSortedSet ? 2 : 1;
  if ((strings.size() - 1) % step != 0) return {ErrorCode::kCorruption, "a page of a collection has half a pair"};
  std::string edits;
  const auto add_edit = [&](const api::HashEdit& edit) {
    const std::string bytes = write_fields(edit);
    if (!edits.empty() && edits.size() + bytes.size() > api::kHashEditsBytesMax) {
      add_to_page(collection, std::exchange(edits, {}));
    }
    edits += bytes;
  };
  if (collection.cursor.empty()) add_edit({.kind = api::HashEdit::Kind::kClear});
  collection.cursor = strings[0];
  collection.is_read = strings[0] == (type == api::ValueType::kHash ? "0" : "");
  for (size_t i = 1; i < strings.size(); i += step) {
    if (type == api::ValueType::kList) {
      const std::string index = std::to_string(collection.elements++);
      add_edit({.kind = api::HashEdit::Kind::kInsert, .name = index, .value = strings[i]});
    } else if (type == api::ValueType::kStream) {
      FLUX_TRY(const auto record, read_fields<types::StreamRecord>(strings[i], "a record of a stream"));
      const auto* const entry = std::get_if<types::StreamEntry>(&record);
      if (entry == nullptr) {  // the rest is about consumer groups, which a feed does not list
        collection.is_read = true;
        break;
      }
      add_edit({.name = entry->id.text(), .value = entry->pairs});
    } else {
      add_edit({.name = strings[i], .value = step == 2 ? strings[i + 1] : std::string_view()});
    }
  }
  if (!edits.empty()) add_to_page(collection, std::move(edits));
  return {};
}

void CollectionReader::give_up(Collection& collection) {
  add_to_page(collection, std::string(api::unlisted_edits()));
  collection.is_read = true;
}

void CollectionReader::add_to_page(const Collection& collection, std::string edits) {
  api::Change& read = page_->keys.emplace_back(collection.read);
  read.key = page_->keep(collection.encoded_key);
  read.edits = page_->keep(std::move(edits));
}

}  // namespace flux::server
