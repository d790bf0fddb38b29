#include "server/etcd/snapshot.h"

#include <etcd/services.pb.h>
#include <openssl/evp.h>

#include "base/crc32c.h"
#include "server/etcd/snapshot_format.h"

namespace flux::server::etcd {
namespace {

store::ReadKeys page_after(const store::KeyPage& page) {
  return {.range = {*page.resume, store::Range::kNoEnd}, .before = page.before, .counts = false};
}

class SnapshotSender final : public std::enable_shared_from_this<SnapshotSender> {
 public:
  explicit SnapshotSender(CallPtr call) : call_(std::move(call)) { EVP_DigestInit(digest_.get(), EVP_sha256()); }

  void start(const std::string& rules) {
    const int64_t revision = call_->newest().head.revision;
    call_->pin(store::Moment::after(revision));
    send(kSnapshotMagic);
    send(Section::kRevision, write_fields(revision));
    send(Section::kRules, rules);
    send_keys({.before = store::Moment::after(revision), .resume = std::string(store::Range::kNoEnd)});
  }

 private:
  void send_keys(store::KeyPage last) {
    if (!last.resume) return send_leases({});
    last.entries = {};
    call_->exchange()->when_writable([self = shared_from_this(), last = std::move(last)] {
      self->call_->ask_more(page_after(last), [self](store::KeyPage& page) {
        self->send(Section::kKeys, page.entries);
        self->send_keys(std::move(page));
      });
    });
  }

  void send_leases(store::ReadLeases read) {
    call_->ask_more(read, [self = shared_from_this()](const std::vector<store::LeaseInfo>& leases) {
      if (leases.empty()) return self->end();
      self->send(Section::kLeases, write_fields(leases));
      self->call_->exchange()->when_writable([self, id = leases.back().id] { self->send_leases({id}); });
    });
  }

  void end() {
    send(Section::kEnd, {});
    send(std::string(kSnapshotAlignment - sent_ % kSnapshotAlignment, '\0'));
    std::string sum(32, '\0');
    EVP_DigestFinal(digest_.get(), reinterpret_cast<unsigned char*>(sum.data()), nullptr);
    send_blob(sum, 0);
    call_->exchange()->finish({});
  }

  void send(Section kind, std::string_view bytes) {
    std::string section(1, static_cast<char>(kind));
    Encoder(section).bytes(bytes);
    send(section);
  }
  void send(std::string_view bytes) {
    constexpr size_t kBlobBytes = 256_KiB;
    EVP_DigestUpdate(digest_.get(), bytes.data(), bytes.size());
    sent_ += bytes.size();
    // The size of the file is not known before its end, but that of the store is near it or above.
    const uint64_t remaining = std::max(call_->newest().head.bytes, sent_ + 1) - sent_;
    for (size_t at = 0; at < bytes.size(); at += kBlobBytes) send_blob(bytes.substr(at, kBlobBytes), remaining);
    call_->exchange()->flush();
  }
  void send_blob(std::string_view blob, uint64_t remaining) {
    etcdpb::SnapshotResponse response;
    response.set_remaining_bytes(remaining);
    response.set_blob(std::string(blob));
    call_->exchange()->add_message(call_->header() + response.SerializeAsString());
  }

  const CallPtr call_;
  const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> digest_{EVP_MD_CTX_new(), EVP_MD_CTX_free};
  uint64_t sent_ = 0;
};

void add_to_hash(const CallPtr& call, uint32_t hash, const store::KeyPage& page) {
  hash = crc32c(page.entries, hash);
  call->pin(page.before);
  if (page.resume)
    return call->ask_more(page_after(page),
                          [call, hash](const store::KeyPage& next) { add_to_hash(call, hash, next); });
  etcdpb::HashKVResponse response;
  response.set_hash(hash);
  response.set_compact_revision(call->newest().head.compacted);
  response.set_hash_revision(page.before.revision - 1);
  call->answer(response);
}

}  // namespace

void handle_snapshot(const CallPtr& call) {
  call->ask(store::ReadRules(),
            [call](const std::string& rules) { std::make_shared<SnapshotSender>(call)->start(rules); });
}

void handle_hash(const CallPtr& call) {
  etcdpb::HashKVRequest request;
  if (!call->parse(request)) return;
  call->ask(
      store::ReadKeys{
          .range = store::Range::all(), .revision = std::max<int64_t>(request.revision(), 0), .counts = false},
      [call](const store::KeyPage& page) { add_to_hash(call, 0, page); });
}

}  // namespace flux::server::etcd
