#include "main/etcd_agent.h"

#include <pthread.h>

#include <future>

namespace flux::main {

Result<std::unique_ptr<EtcdAgent>> EtcdAgent::start(const EtcdOptions& options,
                                                    std::vector<discovery::Instance> instances,
                                                    discovery::ServiceWatcher::OnChange on_services) {
  std::unique_ptr<EtcdAgent> agent(new EtcdAgent);
  FLUX_RETURN_IF_ERROR(agent->network_.open(options.tls));
  const rpc::Transport transport = agent->network_.transport();
  agent->registration_.emplace(agent->loop_, transport, options.config, std::move(instances));
  if (on_services) agent->watcher_.emplace(agent->loop_, transport, options.config, std::move(on_services));
  agent->thread_ = std::thread([&loop = agent->loop_] { loop.run(); });
  pthread_setname_np(agent->thread_.native_handle(), "flux-etcd");
  return agent;
}

EtcdAgent::~EtcdAgent() {
  loop_.stop();
  if (thread_.joinable()) thread_.join();
  watcher_.reset();
  registration_.reset();
  loop_.drop_tasks();
}

void EtcdAgent::deregister() {
  const auto done = std::make_shared<std::promise<void>>();
  const std::future<void> future = done->get_future();
  loop_.post([this, done] { registration_->stop([done] { done->set_value(); }); });
  future.wait_for(std::chrono::seconds(1));
}

}  // namespace flux::main
