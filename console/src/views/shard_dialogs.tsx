// The changes of the cluster that the console offers.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Cluster, ClusterNode, Group, Plan, Shard } from "../answers";
import { post } from "../api";
import { commandLine } from "../format";
import { Dialog } from "../parts/dialog";

type Closable<Props> = Props & { close: () => void };

export function MoveShard({ shard, cluster, close }: Closable<{ shard: Shard; cluster: Cluster }>): VNode {
  const others = cluster.groups.filter((each) => each.id !== 0 && each.id !== shard.group && each.state === "serving");
  const [to, setTo] = useState(others[0]?.id ?? 0);
  const [pin, setPin] = useState(false);
  return (
    <Dialog
      title={`Move shard ${String(shard.id)}`}
      verb="Move"
      command={commandLine("fluxctl", "shard", "move", shard.id, to, ...(pin ? ["--pin"] : []))}
      run={() => post("/cluster/shard/move", { shard: shard.id, to, pin })}
      close={close}
    >
      <p>The shard leaves group {shard.group}. Clients go on using it while its keys are copied.</p>
      <label>
        To
        <select value={to} onChange={(event) => setTo(Number(event.currentTarget.value))}>
          {others.map((group) => (
            <option value={group.id}>
              group {group.id}, with {group.shards} shards
            </option>
          ))}
        </select>
      </label>
      <label class="switch">
        <input type="checkbox" checked={pin} onChange={(event) => setPin(event.currentTarget.checked)} />
        Pin it there, so that rebalancing does not move it again
      </label>
    </Dialog>
  );
}

export function SplitShard({ shard, close }: Closable<{ shard: Shard }>): VNode {
  const [first = 0, last = 0] = shard.slots ?? [];
  const middle = shard.slots && `slot:${String(Math.ceil((first + last) / 2))}`;
  const [at, setAt] = useState(middle ?? "");
  return (
    <Dialog
      title={`Split shard ${String(shard.id)}`}
      verb="Split"
      command={commandLine("fluxctl", "shard", "split", ...(at.startsWith("-") ? ["--"] : []), shard.id, at)}
      run={() => post("/cluster/shard/split", { shard: shard.id, at })}
      close={close}
    >
      <p>Both parts stay in group {shard.group}, so no data moves.</p>
      <label>
        The new shard begins at {shard.slots ? "" : "the key"}
        <input class="mono" required value={at} onInput={(event) => setAt(event.currentTarget.value)} />
      </label>
    </Dialog>
  );
}

export function DrainNode({ node, close }: Closable<{ node: ClusterNode }>): VNode {
  return (
    <Dialog
      title={`Drain ${node.name}`}
      verb="Drain"
      isDangerous
      command={commandLine("fluxctl", "node", "drain", node.name, "--yes")}
      run={() => post("/cluster/node/drain", { node: node.id })}
      close={close}
    >
      <p>All its replicas move to other nodes, and it gets no new ones. The node can be removed afterwards.</p>
    </Dialog>
  );
}

export function TransferLeader({ group, node, close }: Closable<{ group: Group; node: ClusterNode }>): VNode {
  return (
    <Dialog
      title={`Let ${node.name} lead group ${String(group.id)}`}
      verb="Transfer"
      command={commandLine("fluxctl", "transfer-leader", "--group", group.id, "--to", node.name)}
      run={() => post("/leader/transfer", { group: group.id, target: node.id })}
      close={close}
    >
      <p>Requests wait for a moment, and none fails. The cluster may move the leader again to keep its balance.</p>
    </Dialog>
  );
}

export type PlanVerb = "Pause" | "Resume" | "Cancel";

export function SteerPlan({ plan, verb, close }: Closable<{ plan: Plan; verb: PlanVerb }>): VNode {
  return (
    <Dialog
      title={`${verb} plan ${String(plan.id)}`}
      verb={`${verb} the plan`}
      command={commandLine("fluxctl", "plan", verb.toLowerCase(), plan.id)}
      run={() => post("/cluster/plan", { plan: plan.id, verb: verb.toLowerCase() })}
      close={close}
    />
  );
}
