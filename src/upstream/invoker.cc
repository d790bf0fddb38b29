#include "upstream/invoker.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "server/http/json.h"
#include "upstream/http_mapping.h"

namespace flux::upstream {
namespace {

using server::http::error_response;

constexpr size_t kPendingMax = 1024;
constexpr size_t kPendingBytesMax = 64_MiB;
// "default:". A call without authorization would run as the user of the gateway's client certificate.
constexpr const char* kAnonymous = "Basic ZGVmYXVsdDo=";

bool is_of_nodes(std::string_view service) { return service.starts_with("fluxkv."); }

bool may_offer(std::string_view upstream, std::string_view service) {
  return is_of_nodes(service) == (upstream == discovery::kNodeGrpcService);
}

}  // namespace

Invoker::Invoker(env::Loop& loop, InvokerOptions options) : loop_(loop), options_(std::move(options)) {}

void Invoker::set_nodes(const std::vector<env::Address>& addresses) {
  find_or_add(std::string(discovery::kNodeGrpcService)).set_addresses(addresses);
  on_change();
}

void Invoker::set_services(const discovery::Services& services) {
  std::erase_if(upstreams_, [&](const auto& each) {
    return each.first != discovery::kNodeGrpcService && !services.contains(each.first);
  });
  for (const auto& [name, addresses] : services) {
    if (!discovery::is_own_service(name)) find_or_add(name).set_addresses(addresses);
  }
  on_change();
}

Upstream& Invoker::find_or_add(const std::string& name) {
  std::shared_ptr<Upstream>& upstream = upstreams_[name];
  if (upstream != nullptr) return *upstream;
  std::optional<Catalog> fixed;
  if (options_.proto_set != nullptr && options_.proto_set->find_service(name) != nullptr) {
    fixed = {.schema = options_.proto_set, .services = {name}};
  }
  const rpc::Transport transport = name == discovery::kNodeGrpcService ? options_.to_nodes : options_.to_others;
  upstream = std::make_shared<Upstream>(loop_, transport, name, std::move(fixed), [this] { on_change(); });
  return *upstream;
}

void Invoker::call(const server::http::Request& request, server::http::Respond respond) {
  Result<Invocation> invocation = parse(request);
  if (!invocation.ok()) return respond(error_response(invocation.status()));
  invocation->respond = std::move(respond);
  const Route found = route(*invocation);
  if (found.method == nullptr) {
    for (Upstream* upstream : candidates(*invocation, found)) upstream->reflect();
  }
  dispatch(std::move(invocation).value(), found);
}

Result<Invoker::Invocation> Invoker::parse(const server::http::Request& request) const {
  const std::string_view name = std::string_view(request.path).substr(kRpcPath.size());
  const size_t slash = name.find('/');
  if (slash == std::string_view::npos)
    return Status(ErrorCode::kNotFound, "the path is not /rpc/{package.Service}/{Method}");
  if (!request.query.empty()) return invalid_argument("a call takes no query; send its fields as JSON in the body");
  FLUX_TRY(rpc::Metadata metadata, metadata_of(request));
  if (is_of_nodes(name)) {
    FLUX_TRY(const std::optional<std::string> authorization, request.header("Authorization"));
    metadata.emplace_back("authorization", authorization.value_or(kAnonymous));
  }
  return Invocation{.service = std::string(name.substr(0, slash)),
                    .method = std::string(name.substr(slash + 1)),
                    .json = request.body.empty() ? "{}" : request.body,
                    .metadata = std::move(metadata),
                    .arrived = loop_.now()};
}

// If several upstreams offer a service, the first one that has a healthy instance gets the call.
Invoker::Route Invoker::route(const Invocation& invocation) const {
  Route found;
  for (const auto& [name, upstream] : upstreams_) {
    if (!may_offer(name, invocation.service) || !upstream->catalog().services.contains(invocation.service)) continue;
    if (found.upstream == nullptr || found.upstream->stats().healthy == 0) found.upstream = upstream;
  }
  if (found.upstream == nullptr) return found;
  const Service& service = *found.upstream->catalog().schema->find_service(invocation.service);
  if (const auto method = service.find(invocation.method); method != service.end()) found.method = &method->second;
  return found;
}

std::vector<Upstream*> Invoker::candidates(const Invocation& invocation, const Route& found) const {
  if (found.upstream != nullptr) return {found.upstream.get()};
  std::vector<Upstream*> all;
  for (const auto& [name, upstream] : upstreams_) {
    if (may_offer(name, invocation.service)) all.push_back(upstream.get());
  }
  return all;
}

void Invoker::dispatch(Invocation invocation, const Route& found) {
  if (found.method != nullptr) return start(std::move(invocation), found);
  const std::string unknown = "no upstream offers " + api::key_text(invocation.service + "/" + invocation.method);
  Status refusal(ErrorCode::kNotFound, unknown + "; GET /rpc lists all methods");
  bool waits = false;
  for (const Upstream* upstream : candidates(invocation, found)) {
    waits = waits || upstream->is_reflecting_since(invocation.arrived);
    if (upstream->catalog().schema == nullptr && upstream->reflection_status().code() == ErrorCode::kUnavailable) {
      refusal =
          Status(ErrorCode::kUnavailable, fmt::format("{}, but {} has not answered yet", unknown, upstream->name()));
    }
  }
  if (!waits) return invocation.respond(error_response(refusal));
  if (pending_.size() >= kPendingMax || pending_bytes_ >= kPendingBytesMax) {
    return invocation.respond(error_response(Status(ErrorCode::kOverloaded, "too many calls wait for reflection")));
  }
  pending_bytes_ += invocation.json.size();
  pending_.push_back(std::move(invocation));
}

void Invoker::start(Invocation invocation, const Route& found) {
  const Method& method = *found.method;
  if (method.client_streams) {
    return invocation.respond(
        error_response(Status(ErrorCode::kUnsupported, "this method takes a stream; call it with a gRPC client")));
  }
  Result<std::string> message = found.upstream->catalog().schema->request_from_json(method, invocation.json);
  if (!message.ok()) return invocation.respond(error_response(message.status()));
  rpc::ClientRequest request{.path = fmt::format("/{}/{}", invocation.service, invocation.method),
                             .message = std::move(message).value(),
                             .metadata = std::move(invocation.metadata),
                             .deadline = method.server_streams ? MonoTime::infinite() : loop_.now() + options_.timeout};
  const auto exchange = std::make_shared<Exchange>(loop_, found.upstream, method, std::move(request));
  exchange->start([this, place = exchanges_.insert(exchange).first,
                   respond = std::move(invocation.respond)](server::http::Response response) mutable {
    respond(std::move(response));
    exchanges_.erase(place);
  });
}

void Invoker::on_change() {
  pending_bytes_ = 0;
  for (Invocation& invocation : std::exchange(pending_, {})) {
    const Route found = route(invocation);
    dispatch(std::move(invocation), found);
  }
  const std::lock_guard lock(mutex_);
  stats_.clear();
  for (const auto& [name, upstream] : upstreams_) stats_.push_back(upstream->stats());
}

std::vector<UpstreamStats> Invoker::stats() const {
  const std::lock_guard lock(mutex_);
  return stats_;
}

server::http::Response Invoker::list() const {
  boost::json::object all;
  for (const auto& [name, upstream] : upstreams_) {
    boost::json::object methods;
    for (const std::string& service : upstream->catalog().services) {
      if (!may_offer(name, service)) continue;
      for (const auto& [method_name, method] : *upstream->catalog().schema->find_service(service)) {
        methods[fmt::format("{}/{}", service, method_name)] =
            fmt::format("{}{} -> {}{}", method.client_streams ? "stream " : "", method.request_type,
                        method.server_streams ? "stream " : "", method.response_type);
      }
    }
    const UpstreamStats now = upstream->stats();
    boost::json::object entry{{"healthy", now.healthy},
                              {"unhealthy", now.unhealthy},
                              {"ejected", now.ejected},
                              {"breaker_open", now.breaker_open},
                              {"methods", std::move(methods)}};
    if (!upstream->reflection_status().ok()) entry["reflection_error"] = upstream->reflection_status().message();
    all[name] = std::move(entry);
  }
  return {.body = server::http::pretty(boost::json::object{{"upstreams", std::move(all)}})};
}

}  // namespace flux::upstream
