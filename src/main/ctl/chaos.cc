// chaos: runs a cluster of real processes on this machine, and checks its answers as `verify` does while nodes are
// killed, paused and cut off, and while shards and groups move.
#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/core.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <filesystem>
#include <optional>
#include <random>
#include <thread>

#include "client/blocking/client_network.h"
#include "main/certificate_folder.h"
#include "main/ctl/change.h"
#include "main/ctl/test_hosts.h"
#include "main/ctl/verify_load.h"
#include "main/ctl/verify_transactions.h"

namespace flux::main::ctl {
namespace {

constexpr Micros kStartTimeout = Millis(20'000);
// How often the nemesis checks whether the next fault is due.
constexpr Micros kLook = Millis(20);
constexpr int64_t kCertificateDays = 2;
// With --transactions, unless --groups is given. A new cluster has one group, and no transaction would span groups.
constexpr uint64_t kGroupsForTransactions = 3;

using SteadyClock = std::chrono::steady_clock;

// The names of faults for --faults.
constexpr const char* kKill = "kill";
constexpr const char* kPause = "pause";
constexpr const char* kCut = "cut";
constexpr const char* kReshape = "reshape";

struct ChaosOptions {
  VerifyLoadOptions load;
  double seconds = 30;
  uint64_t nodes = 3;
  uint64_t groups = 0;
  std::string engine = "memory";
  std::vector<std::string> faults = {kKill, kPause, kReshape};
  std::string history_out;
  bool transactions = false;
  bool tls = false;
  bool keep = false;
  bool quiet = false;
};

// Returns different ports that were just free. They are below the range that the system uses for outgoing connections,
// since such a connection could take a port before its node listens.
Result<std::vector<uint16_t>> free_ports(size_t count) {
  constexpr uint16_t kLow = 28'000, kHigh = 32'000;
  Rng rng(std::random_device{}());
  std::vector<uint16_t> ports;
  std::vector<int> sockets;
  for (int attempts = 0; ports.size() < count && attempts < 1000; ++attempts) {
    const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) break;
    sockets.push_back(fd);
    const auto port = static_cast<uint16_t>(rng.between(kLow, kHigh));
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    address.sin_port = htons(port);
    if (::bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof(address)) == 0) ports.push_back(port);
  }
  for (const int fd : sockets) ::close(fd);
  if (ports.size() < count) return Status(ErrorCode::kIo, "no free ports on 127.0.0.1");
  return ports;
}

// Nodes as child processes. They are killed when this process ends.
class LocalCluster {
 public:
  ~LocalCluster() {
    for (size_t i = 0; i < nodes_.size(); ++i) kill(i);
    std::error_code ignored;
    if (!dir_.empty() && !keep_) std::filesystem::remove_all(dir_, ignored);
  }

  Status start(const ChaosOptions& options) {
    keep_ = options.keep;
    if (std::count(options.faults.begin(), options.faults.end(), kCut) != 0) {
      FLUX_TRY(hosts_, TestHosts::make(options.nodes));
    }
    std::error_code error;
    const std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe", error);
    program_ = (self.parent_path() / "fluxkv").string();
    if (error || ::access(program_.c_str(), X_OK) != 0) {
      return Status(ErrorCode::kNotFound,
                    fmt::format("{} is missing: it must be in the same directory as fluxctl", program_));
    }
    std::string dir = (std::filesystem::temp_directory_path() / "fluxkv-chaos-XXXXXX").string();
    if (::mkdtemp(dir.data()) == nullptr) return Status(ErrorCode::kIo, "cannot make a temporary folder");
    dir_ = dir;
    std::optional<CertificateFolder> certificates;
    if (options.tls) {
      FLUX_TRY(certificates, CertificateFolder::open_or_make(dir_ + "/certs", {}));
      FLUX_RETURN_IF_ERROR(certificates->make({.name = "client", .hosts = {}}, kCertificateDays).status());
      FLUX_TRY(network_, client::open_network({.ca = certificates->folder_of("client") + "/ca.crt"}));
    }
    FLUX_TRY(const std::vector<uint16_t> ports, free_ports(options.nodes * 3));
    const auto host = [this](size_t i) { return hosts_ ? hosts_->address(i) : std::string("127.0.0.1"); };
    std::string founders;
    for (size_t i = 0; i < options.nodes; ++i) {
      founders += fmt::format("{}n{}={}:{}", i == 0 ? "" : ",", i + 1, host(i), ports[i * 3]);
    }
    for (size_t i = 0; i < options.nodes; ++i) {
      const auto at = [&](size_t which) { return fmt::format("{}:{}", host(i), ports[i * 3 + which]); };
      Node& node = nodes_.emplace_back();
      FLUX_TRY(node.http, env::Address::parse(at(2)));
      FLUX_TRY(node.resp, env::Address::parse(at(1)));
      node.log = fmt::format("{}/n{}.log", dir_, i + 1);
      node.arguments = {program_,
                        "server",
                        "--name",
                        fmt::format("n{}", i + 1),
                        "--data-dir",
                        fmt::format("{}/n{}", dir_, i + 1),
                        "--listen-peer",
                        at(0),
                        "--listen-resp",
                        at(1),
                        "--listen-http",
                        at(2),
                        "--listen-grpc",
                        "",
                        "--engine",
                        options.engine,
                        "--groups",
                        std::to_string(options.groups),
                        "--initial-cluster",
                        founders,
                        "--insecure",
                        hosts_ ? "yes" : "no"};
      if (certificates) {
        const std::string name = fmt::format("n{}", i + 1);
        FLUX_RETURN_IF_ERROR(certificates->make({.name = name, .hosts = {host(i)}}, kCertificateDays).status());
        for (const auto& [setting, value] : certificates->settings_of(name)) {
          node.arguments.push_back("--" + setting);
          node.arguments.push_back(value);
        }
      }
      FLUX_RETURN_IF_ERROR(spawn(i));
    }
    return wait_until_ready();
  }

  Status spawn(size_t i) {
    Node& node = nodes_[i];
    std::vector<char*> arguments;
    for (std::string& argument : node.arguments) arguments.push_back(argument.data());
    arguments.push_back(nullptr);
    const int log = ::open(node.log.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640);
    if (log < 0) return Status(ErrorCode::kIo, fmt::format("cannot write {}", node.log));
    node.process = ::fork();
    if (node.process == 0) {
      ::prctl(PR_SET_PDEATHSIG, SIGKILL);
      ::dup2(log, STDOUT_FILENO);
      ::dup2(log, STDERR_FILENO);
      if (hosts_ && !hosts_->enter(i)) ::_exit(126);
      ::execv(program_.c_str(), arguments.data());
      ::_exit(127);
    }
    ::close(log);
    if (node.process < 0) return Status(ErrorCode::kIo, "cannot start a process");
    return {};
  }

  void kill(size_t i) {
    Node& node = nodes_[i];
    if (node.process <= 0) return;
    ::kill(node.process, SIGKILL);
    ::waitpid(node.process, nullptr, 0);
    node.process = 0;
  }
  void pause(size_t i) { ::kill(nodes_[i].process, SIGSTOP); }
  void resume(size_t i) { ::kill(nodes_[i].process, SIGCONT); }
  bool up(size_t i) const { return nodes_[i].process > 0; }
  // REQUIRES: the cluster was started with the fault kCut.
  TestHosts& hosts() { return *hosts_; }

  // Returns an error if a node has ended that was not killed here.
  Status check_alive() {
    for (Node& node : nodes_) {
      if (node.process <= 0 || ::waitpid(node.process, nullptr, WNOHANG) == 0) continue;
      node.process = 0;
      keep_ = true;
      return Status(ErrorCode::kDataLoss, fmt::format("a node ended unexpectedly; its log is {}", node.log));
    }
    return {};
  }

  Status wait_until_ready() {
    Status status = wait_until({.pause = kLook, .limit = kStartTimeout}, [&]() -> Obstacle {
      FLUX_RETURN_IF_ERROR(check_alive());
      for (const Node& node : nodes_) {
        const Result<HttpReply> reply = http(*network_, node.http, "GET", "/readyz", "", Millis(1000));
        if (!reply.ok() || reply->status != 200) return "a node is not ready within 20 s; its log is " + node.log;
      }
      return std::string();
    });
    keep_ = keep_ || status.code() == ErrorCode::kTimeout;
    return status;
  }

  std::vector<env::Address> resp_addresses() const {
    std::vector<env::Address> addresses;
    for (const Node& node : nodes_) addresses.push_back(node.resp);
    return addresses;
  }
  std::string http_addresses() const {
    std::string all;
    for (const Node& node : nodes_) all += (all.empty() ? "" : ",") + node.http.to_string();
    return all;
  }
  const std::shared_ptr<env::Network>& network() const { return network_; }
  size_t size() const { return nodes_.size(); }
  const std::string& dir() const { return dir_; }
  void keep() { keep_ = true; }

 private:
  struct Node {
    env::Address http;
    env::Address resp;
    std::string log;
    std::vector<std::string> arguments;
    pid_t process = 0;
  };
  std::shared_ptr<env::Network> network_ = std::make_shared<env::TcpNetwork>();
  std::string program_;
  std::string dir_;
  std::unique_ptr<TestHosts> hosts_;  // null: all nodes are on this host
  bool keep_ = false;
  std::vector<Node> nodes_;
};

// Injects random faults: one node is killed, paused or cut off, or all are killed at once. Each of these is repaired
// before the next. Between them, shards move, and groups come and go.
class Nemesis {
 public:
  Nemesis(LocalCluster& cluster, const ChaosOptions& options)
      : cluster_(cluster), faults_(options.faults), rng_(options.load.seed), quiet_(options.quiet) {
    common_.endpoints = cluster.http_addresses();
    common_.network = cluster.network();
    common_.timeout_seconds = 1;
    due_ = SteadyClock::now() + draw(500, 2000);
  }

  // Injects or repairs a fault if one is due, then waits briefly. With `peace` it only repairs.
  Status step(bool peace) {
    FLUX_RETURN_IF_ERROR(cluster_.check_alive());
    if (peace || SteadyClock::now() >= due_) {
      if (mend_) {
        FLUX_RETURN_IF_ERROR(mend());
      } else if (!peace) {
        harm();
      }
    }
    std::this_thread::sleep_for(kLook);
    return {};
  }

  std::string summary() const {
    return fmt::format("{} kills, {} pauses, {} cuts, {} changes of shards and groups", kills_, pauses_, cuts_,
                       changes_);
  }

 private:
  Status mend() {
    due_ = SteadyClock::now() + draw(300, 3000);
    return std::exchange(mend_, nullptr)();
  }

  void harm() {
    due_ = SteadyClock::now() + draw(100, 2500);
    const size_t victim = rng_.below(cluster_.size());
    const std::string& fault = faults_[rng_.below(faults_.size())];
    if (fault == kKill) return rng_.chance(0.3) ? kill_all() : kill(victim);
    if (fault == kPause) return pause(victim);
    if (fault == kCut) return cut(victim);
    reshape();
  }

  void kill(size_t victim) {
    say(fmt::format("SIGKILL n{}", victim + 1));
    cluster_.kill(victim);
    ++kills_;
    mend_ = [this, victim] { return cluster_.spawn(victim); };
  }

  void kill_all() {
    say("SIGKILL all nodes");
    for (size_t i = 0; i < cluster_.size(); ++i) cluster_.kill(i);
    kills_ += cluster_.size();
    mend_ = [this] {
      for (size_t i = 0; i < cluster_.size(); ++i) FLUX_RETURN_IF_ERROR(cluster_.spawn(i));
      return Status();
    };
  }

  void pause(size_t victim) {
    say(fmt::format("SIGSTOP n{}", victim + 1));
    cluster_.pause(victim);
    ++pauses_;
    mend_ = [this, victim] { return cluster_.resume(victim), Status(); };
  }

  void cut(size_t victim) {
    using Cut = TestHosts::Cut;
    static constexpr std::pair<Cut, const char*> kCuts[] = {
        {Cut::kBoth, "is cut off"}, {Cut::kIn, "receives nothing"}, {Cut::kOut, "sends, but nothing arrives"}};
    const auto& [cut, words] = kCuts[rng_.below(std::size(kCuts))];
    say(fmt::format("n{} {}", victim + 1, words));
    const Status status = cluster_.hosts().cut(victim, cut);
    ++cuts_;
    mend_ = [this, victim, way = cut, status] {
      FLUX_RETURN_IF_ERROR(status);
      return cluster_.hosts().mend(victim, way);
    };
  }

  // Asks for a random change. The cluster may refuse it, for example while a group has no leader.
  void reshape() {
    const Result<api::ClusterView> view = cluster_view(common_);
    if (!view.ok()) return;
    std::vector<GroupId> groups;  // those that hold shards
    for (const api::GroupView& group : view->groups) {
      if (group.id != kControlGroup && group.state == "serving") groups.push_back(group.id);
    }
    if (groups.empty() || view->shards.empty()) return;
    const GroupId group = groups[rng_.below(groups.size())];
    const api::ShardView& shard = view->shards[rng_.below(view->shards.size())];
    if (shard.group != group && rng_.chance(0.8)) {
      return request(fmt::format("shard {} moves to group {}", shard.id, group), api::MoveShard{shard.id, group});
    }
    if (groups.size() < 3 || (groups.size() < 6 && rng_.chance(0.5)))
      return request("a group is added", api::AddGroup());
    request(fmt::format("group {} is removed", group), api::RemoveGroup{group});
  }

  void request(const std::string& what, const api::ClusterRequest& wanted) {
    const Result<std::string> answer = request_change(common_, wanted);
    if (answer.ok()) ++changes_;
    say(what + (answer.ok() ? "" : ", which is refused: " + answer.status().message()));
  }

  Micros draw(uint64_t min_ms, uint64_t max_ms) { return Millis(static_cast<int64_t>(rng_.between(min_ms, max_ms))); }

  void say(const std::string& what) const {
    if (!quiet_) fmt::print(stderr, "\r{:70}\r{}\n", "", what);
  }

  LocalCluster& cluster_;
  const std::vector<std::string> faults_;
  Common common_;
  Rng rng_;
  const bool quiet_;
  SteadyClock::time_point due_;
  std::function<Status()> mend_;
  uint64_t kills_ = 0;
  uint64_t pauses_ = 0;
  uint64_t cuts_ = 0;
  uint64_t changes_ = 0;
};

Status run_chaos(const Common& common, ChaosOptions options) {
  resolve_seed(options.load);
  options.load.timeout = common.timeout();
  options.load.prefix = "chaos:";
  options.load.programs = true;
  if (options.transactions && options.groups == 0) options.groups = kGroupsForTransactions;
  LocalCluster cluster;
  FLUX_RETURN_IF_ERROR(cluster.start(options));
  if (!options.quiet) {
    fmt::print(stderr, "{} nodes in {}, seed {}\n", options.nodes, cluster.dir(), options.load.seed);
  }
  options.load.servers = cluster.resp_addresses();
  options.load.network = cluster.network();
  Nemesis nemesis(cluster, options);
  const auto begin = SteadyClock::now();
  const auto step = [&]() -> Status {
    const double passed = std::chrono::duration<double>(SteadyClock::now() - begin).count();
    // No faults at the end: the last reads need a quorum.
    return nemesis.step(passed + 1 > options.seconds);
  };
  const auto print_faults = [&] {
    if (common.format() == Format::kTable) fmt::print("{}\n", nemesis.summary());
  };
  Status verdict;
  if (options.transactions) {
    FLUX_TRY(const TransactionReport report, run_transactions_for(options.load, options.seconds, options.quiet, step));
    print_faults();
    verdict = report_verdict(report, common.format());
  } else {
    FLUX_TRY(const history::History history, load_for(options.load, options.seconds, options.quiet, step));
    if (!options.history_out.empty()) FLUX_RETURN_IF_ERROR(write_history(options.history_out, history));
    print_faults();
    verdict = report_verdict(history, common.format());
  }
  if (verdict.ok()) return {};
  cluster.keep();
  return verdict.with(fmt::format("seed {}, data and logs in {}", options.load.seed, cluster.dir()));
}

}  // namespace

void add_chaos_command(CLI::App& app, const Common& common, Run& run) {
  auto options = std::make_shared<ChaosOptions>();
  CLI::App* chaos = app.add_subcommand("chaos", "Start a cluster here, disturb it under load, and check every answer");
  add_verify_load_options(*chaos, options->load, options->history_out);
  chaos->add_option("--seconds", options->seconds, "Seconds of load")
      ->check(CLI::Range(1.0, 86400.0))
      ->capture_default_str();
  chaos->add_option("--nodes", options->nodes, "Nodes")->check(CLI::Range(1, 7))->capture_default_str();
  chaos
      ->add_option("--groups", options->groups,
                   "Number of Raft groups; 0: the default of a new cluster, or 3 with --transactions")
      ->check(CLI::Range(0, 100))
      ->capture_default_str();
  chaos->add_option("--engine", options->engine, "Engine of the nodes")
      ->check(CLI::IsMember({"memory", "rocksdb"}))
      ->capture_default_str();
  chaos
      ->add_option(
          "--faults", options->faults,
          "kill: processes end at once; pause: they stand still; cut: a node is cut off from the others, in one "
          "direction or both (needs network namespaces); reshape: shards move, groups come and go")
      ->delimiter(',')
      ->check(CLI::IsMember({kKill, kPause, kCut, kReshape}))
      ->capture_default_str();
  chaos
      ->add_flag("--transactions", options->transactions,
                 "Run transactions over keys of several groups, and check that they are strictly serializable")
      ->excludes("--history");
  chaos->add_flag("--tls", options->tls, "Use TLS between the nodes, and for the load");
  chaos->add_flag("--keep", options->keep, "Keep the data and logs of the nodes");
  chaos->add_flag("--quiet", options->quiet, "Do not show progress");
  chaos->callback([&common, &run, options] { run = [&common, options] { return run_chaos(common, *options); }; });
}

}  // namespace flux::main::ctl
