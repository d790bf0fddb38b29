#include "server/http/kv_routes.h"

#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>
#include <charconv>
#include <utility>

#include "api/errors.h"
#include "api/key_text.h"
#include "api/limits.h"
#include "base/entropy.h"
#include "base/text.h"
#include "commands/formatters.h"
#include "server/change_json.h"
#include "server/find_keyspace.h"
#include "server/gate.h"
#include "server/listing.h"
#include "server/read_as_of.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

constexpr std::string_view kLinesType = "application/x-ndjson";
constexpr std::string_view kSessionPath = "/session/";
constexpr size_t kListDefault = 100;
// Larger values are not in a list, so that no answer keeps the loop busy.
constexpr size_t kListedValueBytesMax = 64_KiB;
// A cursor must fit the header of the next request.
constexpr size_t kCursorBytesMax = 5'000;

std::optional<uint64_t> parse_number(std::string_view text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return value;
}

// Abseil may be built with a string_view of its own.
absl::string_view of_abseil(std::string_view text) { return {text.data(), text.size()}; }

Result<Version> parse_tag(std::string_view field, std::string_view text) {
  if (text.size() > 2 && text.front() == '"' && text.back() == '"') {
    if (const auto number = parse_number(text.substr(1, text.size() - 2))) return Version(*number);
  }
  return invalid_argument(fmt::format("{} is neither * nor one ETag of a key, such as \"115000000000000000\"", field));
}

// The max-age of Cache-Control (RFC 9111, section 5.2.1.1). Zero if there is none, or it cannot be read.
Millis age_allowed(const Request& request) {
  constexpr std::string_view kName = "max-age=";
  constexpr uint64_t kAgeSecondsMax = UINT32_MAX / 1'000;
  const auto header = request.headers[boost::beast::http::field::cache_control];
  const std::string text = lower(std::string_view(header.data(), header.size()));
  const size_t at = text.find(kName);
  if (at == std::string::npos || text.find("no-cache") != std::string::npos ||
      text.find("no-store") != std::string::npos) {
    return {};
  }
  const std::string_view rest = std::string_view(text).substr(at + kName.size());
  return Millis(std::min(parse_number(rest.substr(0, rest.find_first_of(", "))).value_or(0), kAgeSecondsMax) * 1'000);
}

Result<ReplicationMode> durability_of(const Request& request) {
  FLUX_TRY(const std::optional<std::string> word, request.header("Flux-Durability"));
  const std::optional<ReplicationMode> durability = parse_replication_mode(word.value_or("async"));
  if (!durability) return invalid_argument("Flux-Durability is none of async, semi and full");
  return *durability;
}

// Reads one key. If the request allows it and the key's group is unavailable, reads it again from any replica.
void read_or_degrade(const Request& request, api::KvService& kv, api::ReadRequest read, api::ReadDone done) {
  if (request.trace) read.trace = &*request.trace;
  const Result<std::optional<std::string>> degrade = request.header("Flux-Degrade");
  if (degrade.ok() && !*degrade) return kv.read(read, std::move(done));
  if (!degrade.ok() || *degrade != "stale")
    return done({.status = invalid_argument("Flux-Degrade takes only 'stale'")});
  kv.read(read, [&kv, key = *request.key, keyspace = read.keyspace,
                 done = std::move(done)](const api::ReadReply& reply) mutable {
    if (!api::is_outage(reply.status.code())) return done(reply);
    const std::string_view keys[] = {key};
    kv.read({.what = api::GetRequest{.keys = keys}, .keyspace = keyspace, .consistency = api::Consistency::kStale},
            std::move(done));
  });
}

// "client:sequence"
Result<api::SessionRef> session_of(const Request& request) {
  FLUX_TRY(const std::optional<std::string> session, request.header("Flux-Session"));
  if (!session) return api::SessionRef();
  const std::string_view text = *session;
  const size_t colon = text.find(':');
  if (colon != std::string_view::npos) {
    const std::optional<uint64_t> client = parse_number(text.substr(0, colon));
    const std::optional<uint64_t> sequence = parse_number(text.substr(colon + 1));
    if (client && sequence && *client != 0 && *sequence != 0) return api::SessionRef{*client, *sequence};
  }
  return invalid_argument("Flux-Session is not 'client:sequence' with two positive numbers");
}

struct Wanted {
  api::Condition condition = api::Condition::kAlways;
  Version version;
};

// The condition on the key that If-Match and If-None-Match make (RFC 9110, sections 13.1.1 and 13.1.2).
Result<Wanted> wanted_of(const Request& request) {
  FLUX_TRY(const std::optional<std::string> match, request.header("If-Match"));
  FLUX_TRY(const std::optional<std::string> none_match, request.header("If-None-Match"));
  if (match && none_match) return invalid_argument("If-Match and If-None-Match exclude each other");
  if (none_match == "*") return Wanted{.condition = api::Condition::kIfAbsent, .version = {}};
  if (none_match) return invalid_argument("a write takes only 'If-None-Match: *'");
  if (match == "*") return Wanted{.condition = api::Condition::kIfPresent, .version = {}};
  if (!match) return Wanted();
  FLUX_TRY(const Version version, parse_tag("If-Match", *match));
  return Wanted{.condition = api::Condition::kIfVersion, .version = version};
}

Result<api::Expiry> expiry_of(const Request& request) {
  const auto ttl = request.query.find("ttl");
  if (ttl == request.query.end()) return api::Expiry();
  if (ttl->second == "keep") return api::Expiry{.kind = api::Expiry::Kind::kKeep};
  const std::optional<int64_t> millis = parse_integer(ttl->second);
  if (!millis || *millis <= 0) return invalid_argument("ttl is not a positive number of milliseconds");
  return api::Expiry{.kind = api::Expiry::Kind::kIn, .millis = *millis};
}

// `answer` makes the response from the result of the first command, if there was no error.
template <typename Answer>
void write_commands(const Request& request, const LoopServices& services, api::WriteRequest write, Respond respond,
                    Answer answer) {
  if (const Status status = prepare_write(request, services, write); !status.ok())
    return respond(error_response(status));
  services.kv->write(write, [respond = std::move(respond), answer,
                             is_long = gets_long_position(request, services)](const api::WriteReply& reply) mutable {
    if (!reply.status.ok()) return respond(error_response(reply.status));
    for (const api::CommandResult& result : reply.results) {
      if (result.code != ErrorCode::kOk) return respond(error_response({result.code, "not written"}));
    }
    Response response = answer(reply.results[0], reply.position.version);
    response.headers.emplace_back("Flux-Position", position_text(reply, is_long));
    response.stages = reply.stages;
    respond(std::move(response));
  });
}

template <typename Answer>
void write_one(const Request& request, const LoopServices& services, api::KeyspaceRef keyspace, api::Command command,
               Respond respond, Answer answer) {
  write_commands(request, services, {.commands = {&command, 1}, .keyspace = keyspace}, std::move(respond), answer);
}

// Makes the body of a response from a value. `range` is the header Range, of which only bytes=FIRST-[LAST] is followed.
void set_value(std::string_view value, std::string_view range, Response& response) {
  constexpr std::string_view kUnit = "bytes=";
  const size_t dash = range.find('-');
  const bool has_range = range.starts_with(kUnit) && dash != std::string_view::npos && !value.empty();
  const auto first = has_range ? parse_number(range.substr(kUnit.size(), dash - kUnit.size())) : std::nullopt;
  const auto last = dash + 1 == range.size() ? std::optional(UINT64_MAX) : parse_number(range.substr(dash + 1));
  if (!first || !last || *last < *first) {
    response.body = value;
  } else if (*first >= value.size()) {
    response = error_response(invalid_argument(fmt::format("the value has only {} bytes", value.size())));
    response.status = 416;
    response.headers.emplace_back("Content-Range", fmt::format("bytes */{}", value.size()));
  } else {
    const uint64_t end = std::min<uint64_t>(*last, value.size() - 1);
    response.status = 206;
    response.headers.emplace_back("Content-Range", fmt::format("bytes {}-{}/{}", *first, end, value.size()));
    response.body = value.substr(*first, end + 1 - *first);
  }
}

json::object listed(const api::Item& item, bool values) {
  json::object object;
  add_bytes(object, "key", item.key);
  if (item.type != api::ValueType::kString) {
    object["type"] = api::name_of(item.type);
  } else if (values && item.omitted_bytes == 0 && item.value.size() <= kListedValueBytesMax) {
    add_bytes(object, "value", item.value);
  } else if (values) {
    object["value_bytes"] = item.value.size() + item.omitted_bytes;
  }
  object["version"] = fmt::format("{}", item.version.value());  // too large for the numbers of JavaScript
  return object;
}

size_t listed_bytes(const api::Item& item) {
  return item.key.size() + std::min(item.value.size(), kListedValueBytesMax);
}

Response page_of(json::array items, api::KeyspaceRef keyspace, std::string_view cursor) {
  json::object list{{"items", std::move(items)}};
  list["cursor"] = cursor.empty() ? json::value(nullptr) : json::value(absl::WebSafeBase64Escape(of_abseil(cursor)));
  if (const std::optional<double> progress = list_progress(keyspace, cursor))
    list["progress_percent"] = static_cast<int>(*progress * 100);
  return {.body = json::serialize(list) + "\n"};
}

// A list as lines of JSON. The last line tells whether the list is complete.
class Lines : public std::enable_shared_from_this<Lines> {
 public:
  // `items_max`: the most items of all pages.
  Lines(api::KvService& kv, ListRequest request, uint64_t items_max)
      : kv_(kv), request_(std::move(request)), left_(items_max) {}

  // Passes the lines of the next page to `done`, or the error of the store.
  void next(absl::AnyInvocable<void(Result<std::string>)> done) {
    if (ended_) return done(std::string());
    request_.keys_max = std::min<uint64_t>(left_, kPageKeys);
    list_page(
        kv_, request_,
        [self = shared_from_this()](const api::Item& item, WallMillis) {
          self->text_ += json::serialize(listed(item, self->request_.values)) + "\n";
          --self->left_;
          return listed_bytes(item);
        },
        [self = shared_from_this(), done = std::move(done)](Result<std::string> cursor) mutable {
          if (!cursor.ok()) {
            self->ended_ = true;
            return done(cursor.status());
          }
          self->request_.cursor = std::move(cursor).value();
          self->ended_ = self->request_.cursor.empty() || self->left_ == 0;
          if (self->ended_) self->text_ += "{\"end\":true}\n";
          // A page without a key that fits is no reason to end the answer.
          if (self->text_.empty()) return self->next(std::move(done));
          done(std::exchange(self->text_, {}));
        });
  }

 private:
  static constexpr size_t kPageKeys = 1000;

  api::KvService& kv_;
  ListRequest request_;
  uint64_t left_;
  std::string text_;
  bool ended_ = false;
};

void list_lines(const LoopServices& services, ListRequest request, uint64_t items_max, Respond respond) {
  const auto lines = std::make_shared<Lines>(*services.kv, std::move(request), items_max);
  lines->next([lines, respond = std::move(respond)](Result<std::string> first) mutable {
    if (!first.ok()) return respond(error_response(first.status()));
    respond(
        {.content_type = std::string(kLinesType), .body = std::move(first).value(), .more = [lines](TakePiece take) {
           lines->next([take = std::move(take)](Result<std::string> piece) mutable {
             // The status line was sent, so the error is the last line.
             take(piece.ok() ? std::move(piece).value() : error_line(piece.status()));
           });
         }});
  });
}

// A page whose items have their sizes. The list tells those of strings, and each other key takes a read.
struct SizedPage {
  Respond respond;
  api::KeyspaceRef keyspace;
  json::array items = {};
  std::map<size_t, std::string> collections = {};  // their keys, by their places in `items`
  Result<std::string> cursor = std::string();
  size_t answers = 0;  // of those reads and of the list

  void count_answer() {
    if (answers++ < collections.size()) return;
    respond(cursor.ok() ? page_of(std::move(items), keyspace, *cursor) : error_response(cursor.status()));
  }
};

void list_sizes(api::KvService& kv, ListRequest list, Respond respond) {
  const auto page = std::make_shared<SizedPage>(SizedPage{std::move(respond), list.keyspace});
  const auto add = [page](const api::Item& item, WallMillis) {
    if (item.type != api::ValueType::kString) page->collections.emplace(page->items.size(), item.key);
    page->items.emplace_back(listed(item, false)).get_object()["bytes"] = item.value.size() + item.omitted_bytes;
    return listed_bytes(item);
  };
  list.values = true;
  list_page(kv, list, add, [&kv, level = list.level, page](Result<std::string> cursor) {
    page->cursor = std::move(cursor);
    for (const auto& [place, key] : page->collections) {
      const std::string_view keys[] = {key};
      api::ReadRequest read{.what = api::GetRequest{.keys = keys, .query = {api::Aspect::kMemory}},
                            .keyspace = page->keyspace};
      level.set_in(read);
      kv.read(read, [page, at = place](const api::ReadReply& reply) {
        if (reply.status.ok())
          page->items[at].get_object()["bytes"] = commands::first_number(reply.items[0].value).value_or(0);
        if (!reply.status.ok()) page->cursor = reply.status;
        page->count_answer();
      });
    }
    page->count_answer();
  });
}

// Reads the query of a list.
Result<ListRequest> list_request(const Request& request, const LoopServices& services) {
  const api::AdminService& admin = *services.admin;
  FLUX_RETURN_IF_ERROR(
      request.check_parameters({"keyspace", "prefix", "match", "start", "end", "limit", "values", "cursor"}));
  ListRequest list{.keys_max = kListDefault};
  FLUX_TRY(list.keyspace, keyspace_of(request, admin));
  FLUX_TRY(list.level, level_of(request, services));
  const auto parameter = [&](const char* name) {
    const auto found = request.query.find(name);
    return found == request.query.end() ? std::string() : found->second;
  };
  FLUX_TRY(list.range, list_range(list.keyspace, parameter("start"), parameter("end")));
  list.prefix = parameter("prefix");
  FLUX_TRY(list.pattern, pattern_of(request));
  if (request.query.contains("limit")) {
    const std::optional<uint64_t> limit = parse_number(parameter("limit"));
    if (!limit || *limit == 0 || *limit > api::kScanKeysMax) {
      return invalid_argument(fmt::format("limit is not a number from 1 to {}", api::kScanKeysMax));
    }
    list.keys_max = *limit;
  }
  if (request.query.contains("values")) {
    const std::string values = parameter("values");
    if (values != "yes" && values != "no" && values != "sizes")
      return invalid_argument("values is neither yes nor no nor sizes");
    list.values = values == "yes";
  }
  if (!absl::WebSafeBase64Unescape(parameter("cursor"), &list.cursor))
    return invalid_argument("the cursor is not from a list");
  return list;
}

void get_past_key(const Request& request, const LoopServices& services, api::KeyspaceRef keyspace, Respond respond) {
  read_as_of(services, keyspace, *request.key, request.query.at("at"),
             [respond = std::move(respond)](Result<std::optional<PastValue>> past) mutable {
               if (!past.ok()) return respond(error_response(past.status()));
               if (!*past) return respond(error_response({ErrorCode::kNotFound, "there was no such key at that time"}));
               Response response{.content_type = "application/octet-stream",
                                 .headers = {{"ETag", tag_of((*past)->version)}}};
               response.body = std::move((*past)->value);
               respond(std::move(response));
             });
}

}  // namespace

// A program that was written for the short form may take it apart. So the long one comes with the features that need
// it, or on request.
bool gets_long_position(const Request& request, const LoopServices& services) {
  return services.admin->has_topology() || request.headers["Flux-Position"] == "long";
}

Status prepare_write(const Request& request, const LoopServices& services, api::WriteRequest& write) {
  FLUX_TRY(write.session, session_of(request));
  FLUX_TRY(write.durability, durability_of(request));
  write.trace = request.trace;
  return request.policy != nullptr ? admit_write(*request.policy, *request.principal, services, write) : Status();
}

std::string tag_of(Version version) { return fmt::format("\"{}\"", version.value()); }

Result<api::KeyspaceRef> keyspace_of(const Request& request, const api::AdminService& admin) {
  const auto name = request.query.find("keyspace");
  if (name == request.query.end()) return api::KeyspaceRef();
  return find_keyspace(admin, name->second);
}

Result<ReadLevel> level_of(const Request& request, const LoopServices& services) {
  FLUX_TRY(const std::optional<std::string> level, request.header("Flux-Consistency"));
  if (level) return ReadLevel::parse(*level);
  const Millis age = age_allowed(request);
  if (age == Millis()) return ReadLevel().or_else(services.default_level);
  return ReadLevel{.consistency = api::Consistency::kBounded, .after = {}, .age_max = age};
}

Result<std::optional<std::string>> pattern_of(const Request& request) {
  // A pattern is matched against thousands of keys in one turn of the loop.
  constexpr size_t kPatternBytesMax = 1_KiB;
  const auto match = request.query.find("match");
  if (match == request.query.end()) return std::optional<std::string>();
  if (match->second.size() <= kPatternBytesMax) return std::optional(match->second);
  return invalid_argument(fmt::format("match is longer than {} bytes", kPatternBytesMax));
}

void add_ttl(const api::Item& item, WallMillis clock, Response& response) {
  if (!item.deadline) return;
  response.headers.emplace_back("Flux-TTL", fmt::format("{}", *item.deadline - std::min(*item.deadline, clock)));
}

Response condition_failed() {
  return error_response({ErrorCode::kPrecondition, "the key is not as If-Match or If-None-Match wants it"});
}

Result<api::Compare> guard_of(const Request& request, std::string_view key) {
  FLUX_TRY(const Wanted wanted, wanted_of(request));
  return api::Compare{.key = key, .condition = wanted.condition, .if_version = wanted.version};
}

void change_key(const Request& request, const LoopServices& services, const api::Command& command, bool must_exist,
                Respond respond) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request, *services.admin);
  if (!keyspace.ok()) return respond(error_response(keyspace.status()));
  const Result<Wanted> wanted = wanted_of(request);
  if (!wanted.ok()) return respond(error_response(wanted.status()));
  if (must_exist && wanted->condition == api::Condition::kIfAbsent) {
    return respond(error_response(invalid_argument("a key that does not exist cannot be changed")));
  }
  const bool has_condition = wanted->condition != api::Condition::kAlways;
  const api::Condition condition = !has_condition && must_exist ? api::Condition::kIfPresent : wanted->condition;
  const api::Command commands[] = {
      api::Compare{.key = *request.key, .condition = condition, .if_version = wanted->version}, command};
  write_commands(request, services, {.commands = commands, .keyspace = *keyspace, .branches = {.compares = 1}},
                 std::move(respond), [has_condition](const api::CommandResult& guard, Version) {
                   if (guard.applied) return Response{.status = 204};
                   return has_condition ? condition_failed() : error_response({ErrorCode::kNotFound, kNoSuchKey});
                 });
}

void get_key(const Request& request, const LoopServices& services, Respond respond) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request, *services.admin);
  if (!keyspace.ok()) return respond(error_response(keyspace.status()));
  const Result<ReadLevel> level = level_of(request, services);
  if (!level.ok()) return respond(error_response(level.status()));
  const Result<std::optional<std::string>> known = request.header("If-None-Match");
  const Result<std::optional<std::string>> match = request.header("If-Match");
  Status status = request.check_parameters({"keyspace", "at"});
  if (status.ok()) status = known.ok() ? match.status() : known.status();
  if (!status.ok()) return respond(error_response(status));
  if (request.query.contains("at")) return get_past_key(request, services, *keyspace, std::move(respond));
  const std::string_view keys[] = {*request.key};
  api::ReadRequest read{.what = api::GetRequest{.keys = keys}, .keyspace = *keyspace};
  level->set_in(read);
  read_or_degrade(request, *services.kv, read,
                  [respond = std::move(respond), known = *known, match = *match,
                   range = std::string(request.headers["Range"]), if_range = std::string(request.headers["If-Range"]),
                   is_long = gets_long_position(request, services)](const api::ReadReply& reply) mutable {
                    if (!reply.status.ok()) return respond(error_response(reply.status));
                    const api::Item& item = reply.items[0];
                    if (!item.found) return respond(error_response({ErrorCode::kNotFound, kNoSuchKey}));
                    Response response{.content_type = "application/octet-stream",
                                      .headers = {{"ETag", tag_of(item.version)},
                                                  {"Flux-Served", served_text(reply)},
                                                  {"Flux-Position", position_text(reply, is_long)}},
                                      .stages = reply.stages};
                    if (reply.served == api::Consistency::kBounded && reply.age) {
                      response.headers.emplace_back("Age", fmt::format("{}", reply.age->count() / 1'000));
                    }
                    add_ttl(item, reply.clock, response);
                    const std::string& tag = response.headers[0].second;
                    if (match && *match != "*" && *match != tag) return respond(condition_failed());
                    if (known && (*known == "*" || *known == tag)) {
                      response.status = 304;
                    } else {
                      set_value(item.value,
                                if_range.empty() || if_range == tag ? std::string_view(range) : std::string_view(),
                                response);
                    }
                    respond(std::move(response));
                  });
}

void put_key(const Request& request, const LoopServices& services, Respond respond) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request, *services.admin);
  if (!keyspace.ok()) return respond(error_response(keyspace.status()));
  const Result<Wanted> wanted = wanted_of(request);
  if (!wanted.ok()) return respond(error_response(wanted.status()));
  if (Status status = request.check_parameters({"keyspace", "ttl"}); !status.ok()) {
    return respond(error_response(status));
  }
  const Result<api::Expiry> expiry = expiry_of(request);
  if (!expiry.ok()) return respond(error_response(expiry.status()));
  write_one(request, services, *keyspace,
            api::Put{.key = *request.key,
                     .value = request.body,
                     .expiry = *expiry,
                     .condition = wanted->condition,
                     .if_version = wanted->version},
            std::move(respond), [](const api::CommandResult& result, Version version) {
              if (!result.applied) return condition_failed();
              return Response{.status = 204, .headers = {{"ETag", tag_of(version)}}};
            });
}

void delete_key(const Request& request, const LoopServices& services, Respond respond) {
  if (Status status = request.check_parameters({"keyspace"}); !status.ok()) return respond(error_response(status));
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request, *services.admin);
  if (!keyspace.ok()) return respond(error_response(keyspace.status()));
  const Result<Wanted> wanted = wanted_of(request);
  if (!wanted.ok()) return respond(error_response(wanted.status()));
  if (wanted->condition == api::Condition::kIfAbsent) {
    return respond(error_response(invalid_argument("a key that does not exist cannot be deleted")));
  }
  const bool has_condition = wanted->condition != api::Condition::kAlways;
  const bool any_version = wanted->condition == api::Condition::kIfPresent;
  write_one(request, services, *keyspace,
            api::Delete{.key = *request.key,
                        .condition = any_version ? api::Condition::kAlways : wanted->condition,
                        .if_version = wanted->version},
            std::move(respond), [has_condition](const api::CommandResult& result, Version) {
              // Without a condition, a repeated request must not look like a failure.
              return has_condition && !result.applied ? condition_failed() : Response{.status = 204};
            });
}

void open_session(const Request& request, const LoopServices& services, Respond respond) {
  const uint64_t client = random_id();
  const Result<uint64_t> bound = bind_session(*request.principal, services, client);
  if (!bound.ok()) return respond(error_response(bound.status()));
  const api::Command command = api::OpenSession{.client = *bound, .opened = {}, .key = {}};
  services.kv->write({.commands = {&command, 1}},
                     [respond = std::move(respond), client](const api::WriteReply& reply) mutable {
                       if (!reply.status.ok()) return respond(error_response(reply.status));
                       // Too large for the numbers of JavaScript.
                       respond({.body = fmt::format("{{\"session\": \"{}\"}}\n", client)});
                     });
}

void close_session(const Request& request, const LoopServices& services, Respond respond) {
  const std::optional<uint64_t> client = parse_number(std::string_view(request.path).substr(kSessionPath.size()));
  if (!client || *client == 0) return respond(error_response(invalid_argument("the session is not a positive number")));
  const Result<uint64_t> bound = bind_session(*request.principal, services, *client);
  if (!bound.ok()) return respond(error_response(bound.status()));
  const api::Command command = api::CloseSession{.client = *bound};
  services.kv->write({.commands = {&command, 1}}, [respond = std::move(respond)](const api::WriteReply& reply) mutable {
    respond(reply.status.ok() ? Response{.status = 204} : error_response(reply.status));
  });
}

void list_keys(const Request& request, const LoopServices& services, Respond respond) {
  const Result<ListRequest> list = list_request(request, services);
  if (!list.ok()) return respond(error_response(list.status()));
  if (request.query.contains("values") && request.query.at("values") == "sizes")
    return list_sizes(*services.kv, *list, std::move(respond));
  const Result<std::optional<std::string>> accept = request.header("Accept");
  if (accept.ok() && *accept && (*accept)->find(kLinesType) != std::string::npos) {
    return list_lines(services, *list, request.query.contains("limit") ? list->keys_max : UINT64_MAX,
                      std::move(respond));
  }
  const auto items = std::make_shared<json::array>();
  list_page(
      *services.kv, *list,
      [items, values = list->values](const api::Item& item, WallMillis) {
        items->push_back(listed(item, values));
        return listed_bytes(item);
      },
      [items, keyspace = list->keyspace, is_long = request.is_long,
       respond = std::move(respond)](const Result<std::string>& cursor) mutable {
        if (!cursor.ok()) return respond(error_response(cursor.status()));
        if (cursor->size() > kCursorBytesMax && !is_long) {
          return respond(error_response(
              {ErrorCode::kTooLarge, "the keys here are too long for a list over HTTP; use SCAN, or POST /long"}));
        }
        respond(page_of(std::move(*items), keyspace, *cursor));
      });
}

}  // namespace flux::server::http
