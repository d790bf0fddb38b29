#include "types/table.h"

#include <fmt/core.h>

#include <algorithm>
#include <tuple>

namespace flux::types {
namespace {

struct Table {
  Table() {
    add("bloom", bloom_rows());
    add("generic", sort_rows());
    add("geo", geo_rows());
    add("hash", hash_rows());
    add("hyperloglog", hyperloglog_rows());
    add("json", json_rows());
    add("list", list_rows());
    add("set", set_rows());
    add("sorted-set", sorted_set_rows());
    add("sorted-set", sorted_set_algebra_rows());
    add("stream", stream_rows());
    add("stream", stream_group_rows());
    add("stream", stream_info_rows());
    add("string", string_rows());
    add("string", counter_rows());
    std::ranges::sort(rows, {}, [](const Row& each) { return std::tuple(each.name, each.version, each.number); });
    for (size_t i = 1; i < rows.size(); ++i) {
      if (rows[i - 1].name == rows[i].name) rows[i - 1].newer = &rows[i];
    }
    number(rows);
    number(unnamed);
  }
  void number(const Rows& some) {
    for (const Row& each : some) {
      by_number.resize(std::max<size_t>(by_number.size(), each.number + 1U));
      FLUX_CHECK(by_number[each.number] == nullptr, "two commands have the number {}", each.number);
      FLUX_CHECK(each.work != kSome || each.elements != nullptr, "{} does not count its elements", each.name);
      by_number[each.number] = &each;
    }
  }
  void add(std::string_view group, const Rows& more) {
    for (const Row& each : more) rows.emplace_back(each).group = group;
  }

  Rows rows;
  const Rows unnamed = etcd_rows();
  std::vector<const Row*> by_number;
};

const Table& the_table() {
  static const Table kTable;
  return kTable;
}

struct Query {
  uint16_t number = 0;
  std::string_view arguments;
  static void fields(auto& self, auto& io) { io(self.number, self.arguments); }
};

}  // namespace

uint8_t Row::traits(std::string_view arguments) const {
  const Reach of_call = reach != nullptr ? reach(arguments) : Reach();
  const Memory effect = of_call.writes ? memory : kReads;
  return static_cast<uint8_t>(
      (effect != kReads ? api::Operation::kWrites : 0) | (effect == kGrows ? api::Operation::kGrows : 0) |
      (work != kSmall ? api::Operation::kReturnsMuch : 0) | (work == kAll ? api::Operation::kWorksMuch : 0) |
      (of_call.reads_any_key ? api::Operation::kReadsAnyKey : 0));
}

std::span<const Row> table() { return the_table().rows; }

const Row* find_row(uint16_t number) {
  const std::vector<const Row*>& rows = the_table().by_number;
  return number < rows.size() ? rows[number] : nullptr;
}

const Row* find_row(std::string_view name) {
  const auto found = std::ranges::lower_bound(table(), name, {}, &Row::name);
  return found != table().end() && found->name == name ? &*found : nullptr;
}

Parsed parse(const Row& row, std::span<const std::string_view> words, WallMillis now, uint64_t seed) {
  const bool is_subcommand = row.keys.first == kKeyOfSubcommand.first;
  Args args(row.name, words.front(), words.subspan(is_subcommand ? 2 : 1), now, seed);
  Parsed parsed{.number = row.number};
  row.parse(args, parsed.arguments);
  parsed.traits = row.traits(parsed.arguments);
  if (!args.done()) args.fail();
  if (!args.ok() && row.newer != nullptr) return parse(*row.newer, words, now, seed);
  parsed.keys = args.found_keys();
  if (!args.ok()) return parsed.error = args.error(), parsed;
  parsed.key_list = api::write_strings(parsed.keys);
  parsed.blocking = std::move(args.blocking);
  return parsed;
}

Result<const Row*> check(const api::Operation& operation) {
  const Row* const row = find_row(operation.number);
  if (row == nullptr) return invalid_argument(fmt::format("this node lacks command {}; upgrade it", operation.number));
  if (operation.traits == row->traits(operation.arguments)) return row;
  return invalid_argument(fmt::format("the traits of an operation are not those of {}", row->name));
}

std::string query_of(const api::Operation& operation) {
  return write_fields(Query{.number = operation.number, .arguments = operation.arguments});
}

Result<api::Operation> operation_of(std::string_view query, std::string_view key_list) {
  const Result<Query> asked = read_fields<Query>(query, "the arguments of a read");
  if (!asked.ok()) return invalid_argument(asked.status().message());
  const Row* const row = find_row(asked->number);
  const uint8_t traits = row != nullptr ? row->traits(asked->arguments) : api::Operation::kWrites;
  if ((traits & api::Operation::kWrites) != 0) return invalid_argument("a read names no command that only reads");
  return api::Operation{asked->number, traits, key_list, asked->arguments};
}

Result<Outcome> run(const api::Operation& operation, Context& context, const Observer& observer,
                    api::KeyspaceRef keyspace, Version version, std::string& answer) {
  const Row* const row = find_row(operation.number);
  if (row == nullptr) {
    return Status(ErrorCode::kUnsupported,
                  fmt::format("command {} is not known to this version; upgrade this node", operation.number));
  }
  Keys keys(context, observer, keyspace, operation);
  const api::SizeLimits& limits = context.limits();
  Answer writer(context, answer,
                operation.has(api::Operation::kWrites) ? limits.answer_bytes : limits.read_answer_bytes);
  row->run(operation.arguments, keys, writer);
  Outcome outcome{.has_changed = context.ok() && keys.commit(version), .first_version = keys.first_version()};
  if (context.failure.code() == ErrorCode::kPrecondition) {
    writer.cut(0);
    writer.text(AnswerKind::kError, std::exchange(context.failure, {}).message());
  }
  FLUX_RETURN_IF_ERROR(context.failure);
  return outcome;
}

}  // namespace flux::types
