// Requests a change of the cluster, and follows the plan that it began.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "admin/changes.h"
#include "main/ctl/answers.h"

namespace flux::main::ctl {

struct ChangeOptions {
  uint64_t expect = 0;  // the number of the newest configuration that is expected; 0: any
  bool yes = false;     // carry out a change that cannot be undone
  bool wait = false;    // wait until the plan has ended
};

// Adds the flag --expect, and those of the other two that the command has.
struct ChangeFlags {
  bool yes = false;
  bool wait = false;
};
void add_change_flags(CLI::App& command, ChangeOptions& options, ChangeFlags flags);

// Shows what a change that cannot be undone will do. An error means that --yes was not given: nothing may be changed.
Status confirm(const Common& common, const api::ClusterRequest& request, const ChangeOptions& options,
               const std::string& what, const api::ClusterView& view);

// Sends the request, and returns the answer.
Result<std::string> request_change(const Common& common, const api::ClusterRequest& request, uint64_t expect = 0);
// Sends the request, then prints `done`, or the answer as JSON.
Status change(const Common& common, const api::ClusterRequest& request, const ChangeOptions& options,
              const std::string& done);

// The second half of change(): prints the outcome, and waits for the plan in `answer` if the options say so.
Status report_change(const Common& common, const std::string& answer, const ChangeOptions& options,
                     const std::string& done);

// Adds a command to a family. If the command is chosen, `run` is set to its body.
CLI::App* add_command(CLI::App& family, Run& run, const std::string& name, const std::string& help, Run body);

// The same for a change whose arguments are not its fields. The name, the help and the flags come from its row.
CLI::App* add_command(CLI::App& family, Run& run, const api::ClusterRequest& kind, ChangeOptions& options, Run body);

// Says what a change that needs --yes will do. It may measure the view.
using Warning = std::function<Result<std::string>(api::ClusterView& view, const api::ClusterRequest& request)>;
// Adds the command that the row of `kind` describes: its required fields are arguments, and the others are options. A
// node may be given by name. REQUIRES: a bool is optional, and false by default.
void add_change(CLI::App& family, const Common& common, Run& run, const api::ClusterRequest& kind,
                Warning warning = {});

// Whether a plan of a view is done, has failed or was cancelled.
bool has_ended(const api::PlanView& plan);
// Shows the progress of a plan until it has ended. An error unless the plan is done. After a drain, also an error if
// any drained node still votes in the controller.
Status await_plan(const Common& common, uint64_t plan);

}  // namespace flux::main::ctl
