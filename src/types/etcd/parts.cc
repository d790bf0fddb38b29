#include "types/etcd/parts.h"

namespace flux::types::etcd {

Name& Name::moment(Moment at) {
  number(static_cast<uint64_t>(at.revision));
  Encoder(bytes_).u32(__builtin_bswap32(at.sub));
  return *this;
}

Moment Name::moment_of(std::string_view name) {
  if (name.size() < kMomentBytes) return {};
  name.remove_prefix(name.size() - kMomentBytes);
  return {static_cast<int64_t>(__builtin_bswap64(get_fixed_at<uint64_t>(name.data()))),
          __builtin_bswap32(get_fixed_at<uint32_t>(name.data() + 8))};
}

Parts::Parts(Context& context, std::string_view encoded_key, std::string_view generation)
    : context_(context),
      encoded_key_(encoded_key),
      key_(home_of(encoded_key)),
      home_bytes_(key_.size()),
      prefix_bytes_(home_bytes_ + generation.size()) {
  key_ += generation;
}

std::string_view Parts::generation() {
  if (prefix_bytes_ == home_bytes_) prefix_bytes_ = key_.append(context_.store.new_generation()).size();
  return std::string_view(key_).substr(home_bytes_, prefix_bytes_ - home_bytes_);
}

void Parts::fail_as_damaged() const { context_.fail({ErrorCode::kCorruption, "a part of an etcd store is missing"}); }

std::string_view Parts::key_of(std::string_view name) const {
  key_.resize(prefix_bytes_);
  return key_.append(name);
}

bool Parts::get(std::string_view name, std::string& value) const {
  return prefix_bytes_ > home_bytes_ && context_.ok() && context_.take(context_.store.get_part(key_of(name), value));
}

void Parts::put(std::string_view name, std::string_view value) {
  if (!context_.ok()) return;
  generation();
  context_.work_bytes += value.size();
  context_.store.put_page(encoded_key_, key_of(name), value);
}

void Parts::erase(std::string_view name) {
  if (prefix_bytes_ > home_bytes_ && context_.ok()) context_.store.erase_part(encoded_key_, key_of(name));
}

void Parts::walk(std::string_view low, std::string_view high, Store::PartVisitor visit) const {
  if (prefix_bytes_ == home_bytes_ || !context_.ok() || (!high.empty() && high <= low)) return;
  const std::string from(key_of(low));
  const std::string to = high.empty() ? api::after_prefix(key_of({})) : std::string(key_of(high));
  context_.fail(context_.store.walk_parts(
      from, to, [&](std::string_view key, std::string_view value) { return visit(key.substr(prefix_bytes_), value); }));
}

}  // namespace flux::types::etcd
