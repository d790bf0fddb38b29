// Prints the changes of all keys, each key's in order, while nodes come and go.
//
//   watch_fluxkv [HOST:PORT [VERSION [TIMELINE]]]   where a node takes clients: fluxkv server --listen-wire HOST:PORT
//
// A line "resolved VERSION TIMELINE" says that all changes up to there were printed. With these two numbers the next
// run goes on from there.
#include <fmt/core.h>

#include <cstdio>

#include "base/text.h"
#include "client/blocking/blocking_client.h"

namespace {

void print(const flux::api::Change& change) {
  const bool is_clear = change.kind == flux::api::ChangeKind::kClear;
  fmt::print("{} {} {} = {}\n", change.version.value(), is_clear ? "clear" : flux::api::event_of(change),
             is_clear ? "a range of keys" : change.key, is_clear ? "" : change.value);
}

flux::Status follow(const flux::env::Address& node, flux::client::WatchOptions options) {
  FLUX_TRY(const auto client, flux::client::BlockingClient::connect({.endpoints = {node}, .name = "watch"}));
  FLUX_TRY(const auto watch, client->watch("default", std::move(options)));
  flux::Version resolved;
  while (true) {
    const flux::Result<flux::client::WatchBatch> batch = watch->next(flux::Millis(1'000));
    if (batch.status().code() == flux::ErrorCode::kUnavailable) continue;  // until nodes are back
    if (!batch.ok()) return batch.status();
    if (batch->has_gap) fmt::print("gap\n");
    for (const flux::api::Change& change : batch->changes) print(change);
    if (batch->resolved > resolved)
      fmt::print("resolved {} {}\n", batch->resolved.value(), batch->timeline.value_or(0));
    resolved = batch->resolved;
    std::fflush(stdout);
  }
}

}  // namespace

int main(int argc, char** argv) {
  const auto node = flux::env::Address::parse(argc > 1 ? argv[1] : "127.0.0.1:7378");
  const std::optional<int64_t> version = argc > 2 ? flux::parse_integer(argv[2]) : std::nullopt;
  const std::optional<int64_t> timeline = argc > 3 ? flux::parse_integer(argv[3]) : std::nullopt;
  flux::client::WatchOptions options;
  if (version) options.after = flux::Version(static_cast<uint64_t>(*version));
  if (timeline) options.timeline = static_cast<uint64_t>(*timeline);
  const flux::Status status = node.ok() ? follow(*node, std::move(options)) : node.status();
  fmt::print(stderr, "watch_fluxkv: {}\n", status.to_string());
  return 1;
}
