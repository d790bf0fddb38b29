#include "main/ctl/change.h"

#include <absl/strings/str_replace.h>
#include <fmt/core.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <optional>
#include <span>

namespace flux::main::ctl {
namespace {

constexpr auto kPollInterval = std::chrono::milliseconds(500);
// A node may answer before it knows of the plan, and nodes may restart while a plan runs.
constexpr int kMissesMax = 60;
constexpr Micros kVotesPatience = Millis(10'000);

double now_seconds() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

// One line of progress. On a terminal it is rewritten; elsewhere each change is a new line.
class ProgressLine {
 public:
  explicit ProgressLine(bool silent) : silent_(silent), terminal_(::isatty(STDOUT_FILENO) != 0) {}
  ~ProgressLine() {
    if (terminal_ && !last_.empty()) fmt::print("\n");
  }
  void show(const std::string& line) {
    if (silent_ || line == last_) return;
    last_ = line;
    fmt::print("{}{}{}", terminal_ ? "\r\x1b[K" : "", line, terminal_ ? "" : "\n");
    std::fflush(stdout);
  }

 private:
  const bool silent_;
  const bool terminal_;
  std::string last_;
};

// --- Commands from rows ----------------------------------------------------------------------------------------------

// `property` is the schema of a field.
bool names_nodes(const json::object& property) {
  const json::value* const items = property.if_contains("items");
  return text(items != nullptr ? items->as_object() : property, "format") == "node";
}

// Adds the argument or the option of a field. It stores its value in `body`, and a node as it was typed.
void add_field(CLI::App& command, const std::string& name, const json::object& property, bool is_required,
               json::object& body) {
  const std::string spelled = is_required ? name : "--" + absl::StrReplaceAll(name, {{"_", "-"}});
  const std::string help = text(property, "description") + (names_nodes(property) ? " (id or name)" : "");
  const std::string type = text(property, "type");
  CLI::Option* option = nullptr;
  if (type == "boolean") {
    option = command.add_flag_callback(spelled, [&body, name] { body[name] = true; }, help);
  } else if (type == "array") {
    const auto take = [&body, name](const auto& all) { body[name] = json::array(all.begin(), all.end()); };
    option = command.add_option_function<std::vector<std::string>>(spelled, take, help);
    if (names_nodes(property)) option->delimiter(',');
  } else if (type == "integer" && !names_nodes(property)) {
    // 0 asks for a default that the cluster chooses.
    const bool skips_zero = !is_required && !property.contains("default") && number(property, "minimum") > 0;
    const auto take = [&body, name, skips_zero](const uint64_t& value) {
      if (value != 0 || !skips_zero) body[name] = value;
    };
    option = command.add_option_function<uint64_t>(spelled, take, help);
    if (name == "bytes") option->type_name("SIZE");
    option->check([](const std::string& text) { return text.starts_with('-') ? "the number is negative" : ""; });
  } else {
    option = command.add_option_function<std::string>(
        spelled, [&body, name](const auto& value) { body[name] = value; }, help);
  }
  if (property.contains("enum"))
    option->check(CLI::IsMember(json::value_to<std::vector<std::string>>(property.at("enum"))));
  if (type != "boolean") option->required(is_required)->default_str(text(property, "default"));
}

// `body` is as add_field() has filled it.
Status run_change(const Common& common, const admin::Change& row, json::object body, const ChangeOptions& options,
                  const Warning& warning) {
  const json::object properties = admin::body_schema(row).at("properties").as_object();
  const auto is_node = [&](const auto& field) { return names_nodes(properties.at(field.key()).as_object()); };
  api::ClusterView view;
  if (row.needs_yes || std::ranges::any_of(body, is_node)) {
    FLUX_TRY(view, cluster_view(common));
  }
  std::vector<std::pair<std::string, std::string>> words;  // for the placeholders of row.done
  for (auto& field : body) {
    words.emplace_back(fmt::format("{{{}}}", std::string_view(field.key())), text(body, field.key()));
    if (!is_node(field)) continue;
    json::array* const many = field.value().if_array();
    std::vector<NodeId> ids;
    for (json::value& node : many != nullptr ? std::span(many->data(), many->size()) : std::span(&field.value(), 1)) {
      FLUX_TRY(ids.emplace_back(), node_id(view, std::string(node.as_string())));
      node = ids.back().value();
    }
    words.back().second = node_names(view, ids);
  }
  FLUX_TRY(const api::ClusterChange parsed, admin::parse_change(row, json::serialize(body)));
  if (row.needs_yes) {
    FLUX_TRY(const std::string what, warning ? warning(view, parsed.request) : fmt::format("{}.", row.summary));
    FLUX_RETURN_IF_ERROR(confirm(common, parsed.request, options, what, view));
  }
  return change(common, parsed.request, options, absl::StrReplaceAll(std::string(row.done), words));
}

// The controller moves its own votes apart from any plan, and cannot while it needs a node for its quorum.
Status await_votes_of_drained(const Common& common) {
  return wait_until({.pause = kPollInterval, .limit = kVotesPatience}, [&]() -> Obstacle {
    const Result<api::ClusterView> view = cluster_view(common);
    if (!view.ok()) return view.status().message();
    const api::GroupView* const controller = with_id(view->groups, kControlGroup);
    for (const api::NodeView& node : view->nodes) {
      const bool votes = controller != nullptr && std::ranges::count(controller->voters, node.record.id) > 0;
      if (node.state != "draining" || node.replicas > 0 || !votes) continue;
      return fmt::format(
          "the data has left {}, but the controller still needs its vote: keep it running until 'fluxctl group list' "
          "shows group 0 without it among the voters",
          node.record.name);
    }
    return std::string();
  });
}

// A preview must not promise what --yes refuses. Releases before 0.4.0 cannot tell.
Status check_would_be_taken(const Common& common, const api::ClusterRequest& request, const ChangeOptions& options) {
  const Result<std::string> answer =
      ask(common, "POST", fmt::format("/preview/{}", admin::change_of(request).path),
          json::serialize(admin::body_of({.request = request, .expected = ConfigNum(options.expect)})));
  if (!answer.ok()) return answer.status().code() == ErrorCode::kNotFound ? Status() : answer.status();
  boost::system::error_code error;
  const json::value parsed = json::parse(*answer, error);
  const std::string refusal = parsed.is_object() ? text(parsed.get_object(), "refusal") : "";
  return refusal.empty()
             ? Status()
             : Status(ErrorCode::kPrecondition, "nothing was changed, and --yes would be refused: " + refusal);
}

std::string last_word(const admin::Change& row) { return std::string(row.path.substr(row.path.rfind('/') + 1)); }

}  // namespace

void add_change(CLI::App& family, const Common& common, Run& run, const api::ClusterRequest& kind, Warning warning) {
  const admin::Change& row = admin::change_of(kind);
  const auto body = std::make_shared<json::object>();
  const auto options = std::make_shared<ChangeOptions>();
  CLI::App& command =
      *add_command(family, run, kind, *options, [&common, &row, body, options, warning = std::move(warning)] {
        return run_change(common, row, *body, *options, warning);
      });
  const json::object schema = admin::body_schema(row);
  for (const auto& field : schema.at("properties").as_object()) {
    if (field.key() == "expected_config") continue;  // --expect
    const bool is_required = std::ranges::count(list(schema, "required"), json::value(field.key())) > 0;
    add_field(command, field.key(), field.value().as_object(), is_required, *body);
  }
}

void add_other_changes(CLI::App& app, const Common& common, Run& run) {
  for (const admin::Change& row : admin::changes()) {
    const size_t slash = row.path.find('/');
    CLI::App& family = slash == std::string::npos ? app : *app.get_subcommand(std::string(row.path.substr(0, slash)));
    const auto is_its_command = [&](const CLI::App* command) { return command->get_name() == last_word(row); };
    if (family.get_subcommands(is_its_command).empty()) add_change(family, common, run, row.request);
  }
}

void add_change_flags(CLI::App& command, ChangeOptions& options, ChangeFlags flags) {
  command.add_option("--expect", options.expect, "Change only if this is still the newest configuration");
  if (flags.yes) command.add_flag("--yes", options.yes, "Carry it out; without this flag, only show what would happen");
  if (flags.wait) command.add_flag("--wait", options.wait, "Wait until the plan has ended, and show its progress");
}

Status confirm(const Common& common, const api::ClusterRequest& request, const ChangeOptions& options,
               const std::string& what, const api::ClusterView& view) {
  if (!options.yes) FLUX_RETURN_IF_ERROR(check_would_be_taken(common, request, options));
  fmt::print(stderr, "{}\n", what);
  if (options.yes) return {};
  return Status(
      ErrorCode::kPrecondition,
      fmt::format("nothing was changed; add --yes to do it, and --expect {} to do it only if nothing else has changed",
                  view.config));
}

Result<std::string> request_change(const Common& common, const api::ClusterRequest& request, uint64_t expect) {
  return ask(common, "POST", fmt::format("/cluster/{}", admin::change_of(request).path),
             json::serialize(admin::body_of({.request = request, .expected = ConfigNum(expect)})));
}

Status change(const Common& common, const api::ClusterRequest& request, const ChangeOptions& options,
              const std::string& done) {
  FLUX_TRY(const std::string answer, request_change(common, request, options.expect));
  return report_change(common, answer, options, done);
}

Status report_change(const Common& common, const std::string& answer, const ChangeOptions& options,
                     const std::string& done) {
  FLUX_TRY(const api::ClusterReply reply, admin::parse_answer<api::ClusterReply>(answer));
  const uint64_t plan = reply.plan;
  const bool watch = options.wait && plan != 0;
  if (common.format() == Format::kJson) {
    if (!watch) fmt::print("{}", answer);
  } else {
    fmt::print("{}\n", done);
    if (!reply.note.empty()) fmt::print("{}\n", reply.note);
    if (plan != 0 && !watch) fmt::print("It continues in the background: fluxctl plan show {}\n", plan);
  }
  return watch ? await_plan(common, plan) : Status();
}

CLI::App* add_command(CLI::App& family, Run& run, const std::string& name, const std::string& help, Run body) {
  CLI::App* command = family.add_subcommand(name, help);
  command->callback([&run, body = std::move(body)] { run = body; });
  return command;
}

CLI::App* add_command(CLI::App& family, Run& run, const api::ClusterRequest& kind, ChangeOptions& options, Run body) {
  const admin::Change& row = admin::change_of(kind);
  CLI::App* command = add_command(family, run, last_word(row), std::string(row.summary), std::move(body));
  add_change_flags(*command, options, {.yes = row.needs_yes, .wait = row.starts_plan});
  return command;
}

bool has_ended(const api::PlanView& plan) {
  return plan.state == "done" || plan.state == "failed" || plan.state == "cancelled";
}

Status await_plan(const Common& given, uint64_t wanted) {
  FLUX_TRY(const Common common, learning_nodes(given));
  ProgressLine line(common.format() == Format::kJson);
  Rate rate;
  std::optional<Sizes> sizes;
  int misses = 0;
  bool is_drain = false;
  const Status ended = wait_until({.pause = kPollInterval}, [&]() -> Obstacle {
    const Result<api::ClusterView> view = cluster_view(common);
    const api::PlanView* plan = view.ok() ? with_id(view->plans, wanted) : nullptr;
    misses = plan == nullptr ? misses + 1 : 0;
    if (misses == kMissesMax)
      return Status(ErrorCode::kUnavailable, fmt::format("no node knows plan {} any more", wanted));
    if (plan == nullptr) return std::string("no node knows the plan");
    is_drain = plan->kind == "drain_node";
    if (!sizes) sizes.emplace(common, *view);
    const Totals totals = totals_of(*plan, *sizes);
    rate.add(now_seconds(), totals.bytes_done);
    line.show(fmt::format("plan {} {}: {} of {} steps, {}", wanted, plan->state, totals.ended, totals.steps,
                          progress_text(totals.bytes_done, totals.bytes_total, rate.per_second())));
    if (!has_ended(*plan)) return "the plan is " + plan->state;
    if (common.format() == Format::kJson) FLUX_RETURN_IF_ERROR(show_json(admin::to_json(*plan)));
    if (plan->state == "done") return std::string();
    return Status(ErrorCode::kPrecondition, fmt::format("plan {} is {}{}", wanted, plan->state,
                                                        totals.reason.empty() ? std::string() : ": " + totals.reason));
  });
  return ended.ok() && is_drain ? await_votes_of_drained(common) : ended;
}

}  // namespace flux::main::ctl
