#include "node/upkeep/key_digests.h"

#include <memory>

namespace flux::node {
namespace {

class Digester final : public std::enable_shared_from_this<Digester> {
 public:
  Digester(Router& router, api::DigestKeys call, api::CallDone done)
      : router_(router), call_(std::move(call)), digests_(call_.keys.size()), done_(std::move(done)) {}

  // A read of contents takes one key.
  void start() {
    for (size_t i = 0; i < call_.keys.size(); ++i) {
      read(i, {api::Aspect::kContents, {}},
           [self = shared_from_this(), i](const api::ReadReply& reply) { self->take_whole(i, reply); });
    }
  }

 private:
  void read(size_t i, api::Query query, api::ReadDone done) {
    const std::string_view key = call_.keys[i];
    router_.read({.what = api::GetRequest{.keys = {&key, 1}, .values = call_.reads_values, .query = query},
                  .keyspace = call_.keyspace,
                  .consistency = api::Consistency::kLinearizable},
                 std::move(done));
  }

  void take_whole(size_t i, const api::ReadReply& reply) {
    if (reply.status.code() == ErrorCode::kTooLarge) return digests_[i].emplace(), read_piece(i, {}, {});
    if (reply.status.ok() && reply.items.front().found) {
      const api::Item& item = reply.items.front();
      digests_[i] =
          call_.reads_values ? api::digest_of_contents(item.type, item.value) : api::KeyDigest{.type = item.type};
    }
    end_key(reply.status);
  }

  // `version`: of the value at the earlier pieces.
  void read_piece(size_t i, const std::string& cursor, Version version) {
    read(i, {api::Aspect::kPiece, cursor},
         [self = shared_from_this(), i, version](const api::ReadReply& reply) { self->take_piece(i, version, reply); });
  }

  void take_piece(size_t i, Version version, const api::ReadReply& reply) {
    if (may_pass(reply.status)) return end_key(reply.status);
    const api::Item* const item = reply.status.ok() ? &reply.items.front() : nullptr;
    // A value that changes meanwhile has no checksum, nor has one at a node that cannot read pieces.
    if (item == nullptr || !item->found || (version != Version() && item->version != version))
      return digests_[i].emplace(), end_key({});
    Decoder answer(item->value);
    const std::string cursor(answer.bytes());
    api::KeyDigest digest = digests_[i].value_or(api::KeyDigest());
    api::add_piece(digest, item->type, answer.raw(answer.remaining()));
    digests_[i] = digest;
    cursor.empty() ? end_key({}) : read_piece(i, cursor, item->version);
  }

  static bool may_pass(const Status& status) {
    return status.code() == ErrorCode::kUnavailable || is_indeterminate(status.code());
  }

  void end_key(const Status& status) {
    if (!status.ok()) status_ = status;
    if (++ended_ < call_.keys.size()) return;
    status_.ok() ? done_(write_fields(digests_)) : done_(status_);
  }

  Router& router_;
  const api::DigestKeys call_;
  api::KeyDigests digests_;
  api::CallDone done_;
  size_t ended_ = 0;
  Status status_;
};

}  // namespace

void digest_keys(Router& router, const api::DigestKeys& call, api::CallDone done) {
  std::make_shared<Digester>(router, call, std::move(done))->start();
}

}  // namespace flux::node
