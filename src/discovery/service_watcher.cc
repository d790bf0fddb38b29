#include "discovery/service_watcher.h"

#include <etcd/kv.pb.h>

#include <algorithm>
#include <boost/json/parse.hpp>

#include "base/log.h"

namespace flux::discovery {
namespace {

constexpr Micros kMissingGrace = Millis(15'000);

// Names and addresses appear in logs, metrics and headers.
bool is_plain(std::string_view text) {
  constexpr size_t kBytesMax = 512;
  return text.size() <= kBytesMax && std::ranges::all_of(text, [](char c) { return c > ' ' && c <= '~'; });
}

void select_services(auto& request) {
  request.set_key(std::string(kServicesPrefix));
  request.set_range_end(request.key());
  ++request.mutable_range_end()->back();
}

}  // namespace

std::optional<env::Address> parse_instance_address(std::string_view value) {
  std::string text(value);
  if (value.starts_with('{')) {
    boost::system::error_code error;
    const boost::json::value json = boost::json::parse(std::exchange(text, {}), error);
    if (error) return std::nullopt;
    for (const auto& [name, member] : json.get_object()) {
      if ((name == "Addr" || name == "address") && member.is_string()) text = member.get_string().subview();
    }
  }
  const Result<env::Address> address = env::Address::parse(text);
  return is_plain(text) && address.ok() ? std::optional(*address) : std::nullopt;
}

ServiceWatcher::ServiceWatcher(env::Loop& loop, rpc::Transport transport, EtcdConfig config, OnChange on_change)
    : loop_(loop),
      on_change_(std::move(on_change)),
      etcd_(loop, transport, std::move(config), [this](const std::string& why) { on_failure(why); }),
      timer_(loop) {
  read();
}

void ServiceWatcher::read() {
  etcdpb::RangeRequest request;
  select_services(request);
  request.set_limit(kInstancesMax);
  etcd_.call<etcdpb::RangeResponse>("KV/Range", request, [this](const etcdpb::RangeResponse& response) {
    for (auto& [key, entry] : entries_) entry.is_missing = true;
    for (const etcdpb::KeyValue& pair : response.kvs()) put(pair.key(), pair.value());
    publish();
    timer_.start(kMissingGrace, [this] {
      std::erase_if(entries_, [](const auto& each) { return each.second.is_missing; });
      publish();
    });
    watch(std::min(response.header().revision(), INT64_MAX - 1) + 1);
  });
}

void ServiceWatcher::watch(int64_t revision) {
  etcdpb::WatchRequest request;
  select_services(*request.mutable_create_request());
  request.mutable_create_request()->set_start_revision(revision);
  etcd_.stream<etcdpb::WatchResponse>("Watch/Watch", request, [this](const etcdpb::WatchResponse& response) {
    if (response.compact_revision() != 0) return etcd_.fail("the watched revision is compacted");
    if (response.canceled()) return etcd_.fail("the watch is cancelled: " + response.cancel_reason());
    if (std::exchange(failing_since_, std::nullopt)) log::info("etcd answers again -> following its services");
    age_ = Micros();
    for (const auto& event : response.events()) {
      if (event.type() == etcdpb::Event::PUT) {
        put(event.kv().key(), event.kv().value());
      } else {
        entries_.erase(event.kv().key());
      }
    }
    publish();
  });
}

void ServiceWatcher::put(const std::string& key, std::string_view value) {
  entries_.erase(key);
  const size_t begin = kServicesPrefix.size();
  const size_t slash = key.find('/', begin);
  if (!is_plain(key) || slash == std::string::npos || slash == begin) return;
  const std::optional<env::Address> address = parse_instance_address(value);
  if (!address) return log::warn("{} in etcd has no address -> ignored", key);
  if (entries_.size() >= kInstancesMax) return log::warn("etcd has too many instances -> {} is ignored", key);
  entries_[key] = {.service = key.substr(begin, slash - begin), .address = *address};
}

void ServiceWatcher::publish() {
  Services services;
  for (const auto& [key, entry] : entries_) {
    if (services.size() == kServicesMax && !services.contains(entry.service)) continue;
    std::vector<env::Address>& addresses = services[entry.service];
    if (std::ranges::count(addresses, entry.address) == 0) addresses.push_back(entry.address);
  }
  size_t instances = entries_.size();
  for (const auto& [name, last] : services_) {
    const bool fits = services.size() < kServicesMax && instances + last.size() <= kInstancesMax;
    if (fits && services.try_emplace(name, last).second) instances += last.size();
  }
  if (services == services_) return;
  services_ = std::move(services);
  on_change_(services_);
}

void ServiceWatcher::on_failure(const std::string& why) {
  if (!failing_since_) {
    log::warn("{} -> keeping the known services and reading again", why);
    failing_since_ = loop_.now();
  }
  age_ = loop_.now() - *failing_since_;
  timer_.start(EtcdClient::kRetryDelay, [this] { read(); });
}

}  // namespace flux::discovery
