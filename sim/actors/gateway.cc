// A gateway, through which half of the connections of all RESP clients go. Its process is killed now and then.
#include "actors/cast.h"
#include "gateway/worker.h"

namespace flux::sim {
namespace {

class GatewayProcess {
 public:
  GatewayProcess(World& world, std::vector<env::Address> nodes, Rng rng)
      : loop_(world, Cluster::host_id(Cluster::kGateway), clock_),
        shared_({.client = {.endpoints = std::move(nodes), .name = "gateway"}}) {
    worker_ = std::make_unique<gateway::Worker>(loop_, world.network(),
                                                upstream::InvokerOptions{{&world.network()}, {&world.network()}},
                                                shared_, nullptr, rng);
    door_ = server::resp::Door::open(world.network(), {worker_->services()},
                                     {.listen = address_of(Cluster::kGateway, Port::kResp),
                                      .first_client_id = server::resp::first_client_id_from(0)})
                .value();
  }
  // Tasks and requests hold connections, which use their door.
  ~GatewayProcess() {
    loop_.world().forget_tasks(loop_);
    worker_.reset();
    door_.reset();
  }

 private:
  const Clock clock_;
  SimLoop loop_;
  gateway::Shared shared_;
  std::unique_ptr<gateway::Worker> worker_;
  std::unique_ptr<server::resp::Door> door_;
};

class GatewayKeeper final : public Actor {
 public:
  GatewayKeeper(Stage& stage, Rng rng) : Actor(stage, Role::kOperator, rng) {}

 private:
  void prepare() override { restart(); }
  void step() override {
    if (rest(Millis(1'000), Millis(100'000))) restart();
  }

  void restart() {
    stage_.world.say("the gateway starts");
    std::vector<env::Address> nodes;
    for (size_t i = 0; i < cluster_.hosts(); ++i) {
      if (!cluster_.retired(i)) nodes.push_back(address_of(i, Port::kWire));
    }
    process_.reset();
    process_.emplace(stage_.world, std::move(nodes), rng_.fork());
  }

  std::optional<GatewayProcess> process_;
};

}  // namespace

void add_gateway(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<GatewayKeeper>(stage, rng));
}

}  // namespace flux::sim
