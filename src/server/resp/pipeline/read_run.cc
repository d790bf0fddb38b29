#include "server/resp/pipeline/read_run.h"

namespace flux::server::resp {

ReadRun::ReadRun(GroupId group, const api::ReadRequest& like) : group_(group), like_(like) {
  bytes_.reserve(1_KiB - 1);
}

void ReadRun::add(uint64_t slot, std::string_view key, const api::Query& query) {
  const auto key_at = static_cast<uint32_t>(bytes_.size());
  bytes_.append(key);
  const auto arguments_at = static_cast<uint32_t>(bytes_.size());
  if (!query.arguments.empty()) bytes_.append(query.arguments);
  slots_.at(count_) = slot;
  reads_[count_++] = {key_at, arguments_at, static_cast<uint32_t>(bytes_.size()), query.aspect};
  has_only_strings_ = has_only_strings_ && query.aspect == api::Aspect::kString;
}

void ReadRun::view(size_t place, Views& views) const {
  const Read& read = reads_[place];
  views.keys[place] = {bytes_.data() + read.key_at, read.arguments_at - read.key_at};
  views.queries[place] = {read.aspect, {bytes_.data() + read.arguments_at, read.end - read.arguments_at}};
}

api::ReadRequest ReadRun::whole(Views& views) const {
  for (size_t place = 0; place < count_; ++place) view(place, views);
  api::ReadRequest request = like_;
  // Every cluster version can read several strings.
  request.what = api::GetRequest{.keys = std::span(views.keys).first(count_),
                                 .run = std::span(views.queries).first(has_only_strings_ ? 0 : count_)};
  return request;
}

api::ReadRequest ReadRun::alone(size_t place, Views& views) const {
  view(place, views);
  const api::Query& query = views.queries[place];
  api::ReadRequest request = like_;
  request.what = api::GetRequest{
      .keys = std::span(views.keys).subspan(place, 1), .values = query.aspect != api::Aspect::kNothing, .query = query};
  return request;
}

}  // namespace flux::server::resp
