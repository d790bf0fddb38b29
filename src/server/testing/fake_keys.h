// A store of keys without values, which reads them in small pages.
#pragma once

#include <algorithm>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "api/keyspace.h"
#include "api/kv_service.h"
#include "env/loop.h"

namespace flux::server::testing {

class FakeKeys final : public api::KvService {
 public:
  explicit FakeKeys(env::Loop& loop) : loop_(loop) {}

  void write(const api::WriteRequest& request, api::WriteDone done) override {
    ++writes;
    const size_t count = request.commands.size();
    loop_.post([count, done = std::move(done)]() mutable {
      api::WriteReply reply;
      for (size_t i = 0; i < count; ++i) reply.results.emplace_back().applied = true;
      done(std::move(reply));
    });
  }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    ++reads;
    if (!outcome.ok()) return loop_.post([this, done = std::move(done)]() mutable { done({.status = outcome}); });
    if (const auto* get = std::get_if<api::GetRequest>(&request.what); get != nullptr) {
      return loop_.post([items = std::vector<api::Item>(get->keys.size()), done = std::move(done)]() mutable {
        done({.status = {}, .items = items});
      });
    }
    if (!std::holds_alternative<api::ScanRequest>(request.what)) {
      return loop_.post([done = std::move(done)]() mutable { done({}); });
    }
    const auto& scan = std::get<api::ScanRequest>(request.what);
    std::vector<std::string> page;
    std::string resume;
    const std::string start(scan.start);
    auto it = keys.lower_bound(start);
    const auto boundary = boundaries.upper_bound(start);
    for (; it != keys.end() && (scan.end.empty() || *it < scan.end); ++it) {
      if (boundary != boundaries.end() && *it >= *boundary) break;
      if (page.size() == std::min(scan.keys_max, page_keys_max)) {
        resume = *it;
        break;
      }
      page.push_back(*it);
    }
    if (resume.empty() && boundary != boundaries.end() && (scan.end.empty() || *boundary < scan.end))
      resume = *boundary;
    loop_.post([page = std::move(page), resume = std::move(resume), done = std::move(done)]() mutable {
      std::vector<api::Item> items;
      for (const std::string& key : page) items.push_back({.found = true, .key = api::decoded_key(key)});
      done({.status = {}, .items = items, .scan_resume = resume});
    });
  }

  std::set<std::string> keys;        // encoded keys
  std::set<std::string> boundaries;  // encoded keys at which a page ends, because another group has the next keys
  size_t page_keys_max = 3;
  Status outcome;
  size_t reads = 0;
  size_t writes = 0;

 private:
  env::Loop& loop_;
};

}  // namespace flux::server::testing
