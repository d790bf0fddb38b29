#include "ledger.h"

#include <fmt/core.h>
#include <gtest/gtest.h>

namespace flux::sim {
namespace {

constexpr size_t kKeysInRead = 200;

}  // namespace

Ledger::Ledger(Nodes& nodes, std::vector<size_t> through, Micros pause, std::string prefix)
    : book_(std::make_shared<Book>(
          Book{.nodes = nodes, .through = std::move(through), .pause = pause, .prefix = std::move(prefix)})) {
  tick(book_);
}

void Ledger::Book::note(const Status& status, GroupId group, MonoTime sent_at) {
  const MonoTime now = nodes.world().now();
  ++answered;
  slowest = std::max(slowest, now - sent_at);
  if (status.ok()) {
    last_success = now;
    last_served[group] = std::max(last_served[group], sent_at);
  } else if (first_error.empty()) {
    first_error = fmt::format("at {} us: {}", now.since_start().count(), status.to_string());
  }
}

void Ledger::tick(const std::shared_ptr<Book>& book) {
  if (book->is_stopped) return;
  World& world = book->nodes.world();
  const size_t through = book->through[world.rng().below(book->through.size())];
  if (book->nodes.up(through)) {
    world.at(world.now(), book->nodes.loop(through), [book, through] { send(book, through); });
  }
  world.after(book->pause, [book] { tick(book); });
}

void Ledger::send(const std::shared_ptr<Book>& book, size_t through) {
  if (book->is_stopped) return;
  api::KvService& kv = book->nodes.node(through).kv(0);
  const MonoTime now = book->nodes.world().now();
  if (++book->sent % 4 == 0 && !book->newest_key.empty()) {
    const std::string_view key = book->newest_key;
    const auto level = book->sent % 8 == 0 ? api::Consistency::kLease : api::Consistency::kLinearizable;
    return kv.read({.what = api::GetRequest{.keys = {&key, 1}}, .consistency = level},
                   [book, now, asked = book->newest_key](const api::ReadReply& reply) {
                     book->note(reply.status, reply.position.group, now);
                     EXPECT_TRUE(!reply.status.ok() || reply.items[0].found) << "a read misses " << asked;
                   });
  }
  Write& write = book->writes.emplace_back(Write{.key = fmt::format("{}{}", book->prefix, book->sent)});
  const api::Command put = api::Put{.key = write.key, .value = "v"};
  kv.write({.commands = {&put, 1}}, [book, now, &write](const api::WriteReply& reply) {
    book->note(reply.status, reply.position.group, now);
    write.status = reply.status;
    write.position = reply.position;
    if (reply.status.ok()) ++book->acknowledged, book->newest_key = write.key;
  });
}

void Ledger::rest() {
  stop();
  World& world = book_->nodes.world();
  world.run(world.now() + node::NodeOptions().request_timeout.get() * 2,
            [&] { return book_->answered == book_->sent; });
}

std::vector<bool> Ledger::find_all(size_t through) {
  Nodes& nodes = book_->nodes;
  const auto found = std::make_shared<std::vector<bool>>();
  while (found->size() < book_->writes.size()) {
    std::vector<std::string_view> keys;
    for (size_t i = found->size(); i < book_->writes.size() && keys.size() < kKeysInRead; ++i) {
      keys.push_back(book_->writes[i].key);
    }
    const size_t end = found->size() + keys.size();
    nodes.in_turn(through, [&] {
      nodes.node(through).kv(0).read({.what = api::GetRequest{.keys = keys}}, [found, end](const auto& reply) {
        EXPECT_EQ(reply.status.to_string(), "ok");
        for (const api::Item& item : reply.items) found->push_back(item.found);
        found->resize(end);
      });
    });
    if (!nodes.until([&] { return found->size() == end; })) found->resize(book_->writes.size());
  }
  return *found;
}

void Ledger::expect_all(size_t through) {
  stop();
  EXPECT_GT(acknowledged(), 0U);
  const std::deque<Write> writes = book_->writes;
  const std::vector<bool> found = find_all(through);
  for (size_t i = 0; i < writes.size(); ++i) {
    if (is_indeterminate(writes[i].status.code())) continue;
    ASSERT_EQ(found[i], writes[i].status.ok()) << writes[i].key << ": " << writes[i].status.to_string();
  }
}

std::vector<std::string> Ledger::judge(const backup::RecoveryReport& report, size_t through) {
  const MonoTime serves_since = book_->nodes.world().now();
  book_->nodes.pass(Millis(300));
  stop();
  const std::vector<bool> found = find_all(through);
  for (const auto& [id, fate] : report.groups) {
    if (fate.kind == backup::GroupFate::Kind::kForked && fate.fork.verdict == api::Verdict::kUnfenced) continue;
    EXPECT_LT(book_->last_served[id], serves_since) << "the old primary still serves group " << id.value();
  }
  std::vector<std::string> lost;
  for (size_t i = 0; i < found.size() && !::testing::Test::HasFailure(); ++i) {
    const Write& write = book_->writes[i];
    if (!write.status.ok()) {
      EXPECT_TRUE(is_indeterminate(write.status.code()) || !found[i]) << write.key << ": " << write.status.to_string();
      continue;
    }
    const backup::GroupFate& fate = report.groups.at(write.position.group);
    const bool may_lose = fate.kind == backup::GroupFate::Kind::kForked && fate.fork.verdict != api::Verdict::kNoLoss;
    const std::string about = fmt::format("{} at {}:{}; the fork is at {}, {}", write.key, write.position.group,
                                          write.position.index, fate.fork.last, name_of(fate.fork.verdict));
    EXPECT_EQ(found[i], !may_lose || write.position.index <= fate.fork.last.index) << about;
    EXPECT_EQ(found[i], book_->nodes.cluster_state(through)->check_kept(write.position).ok()) << about;
    if (!found[i]) lost.push_back(write.key);
  }
  return lost;
}

}  // namespace flux::sim
