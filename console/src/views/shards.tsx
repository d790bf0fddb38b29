// Groups on nodes, the load, the plans, and the shards page by page.
import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import type { Cluster, ClusterNode, Diagnosis, Group, Plan, Shard, Step } from "../answers";
import { get } from "../api";
import { count, size } from "../format";
import { useLoaded } from "../loading";
import { Badge, Card, Pager, Table, type Tone } from "../parts/basics";
import { useDialog } from "../parts/dialog";
import { Await, Empty } from "../parts/states";
import { type Route, go, numberIn } from "../route";
import { HeatMap } from "./heat_map";
import { DrainNode, MoveShard, type PlanVerb, SplitShard, SteerPlan, TransferLeader } from "./shard_dialogs";

const GROUPS_IN_PAGE = 8;
const SHARDS_IN_PAGE = 25;
const PLANS_SHOWN = 5;

type Open = ReturnType<typeof useDialog>[1];

function Groups({ diagnosis, first, open }: { diagnosis: Diagnosis; first: number; open: Open }): VNode {
  const nodes = diagnosis.cluster.nodes.filter((node) => node.state !== "removed");
  const groups = diagnosis.cluster.groups.filter((group) => group.state !== "gone");
  const replica = (group: Group, node: ClusterNode): VNode => {
    const isMember = group.voters.includes(node.id) || group.learners.includes(node.id);
    if (!isMember) return <></>;
    if (!diagnosis.nodes.find((each) => each.id === node.id)?.answers) return <Badge tone="critical">no answer</Badge>;
    if (group.leader === node.id) return <span class="badge leader">leader</span>;
    if (group.learners.includes(node.id)) return <Badge>{node.role === "voter" ? "joining" : node.role}</Badge>;
    return (
      <button
        class="badge voter"
        title={`Let ${node.name} lead group ${String(group.id)}`}
        onClick={() => open((close) => <TransferLeader group={group} node={node} close={close} />)}
      >
        follower
      </button>
    );
  };
  const pager = <Pager first={first} size={GROUPS_IN_PAGE} total={groups.length} go={(group) => go({ group })} />;
  return (
    <Card title="Groups" tools={pager}>
      <Table heads={["Group", "#Shards", ...nodes.map((node) => node.name)]}>
        {groups.slice(first, first + GROUPS_IN_PAGE).map((group) => (
          <tr key={group.id}>
            <th>
              {group.id} {group.id === 0 && <span class="aside">controller</span>}
              {group.state !== "serving" && <Badge tone="warning">{group.state}</Badge>}
            </th>
            <td class="number">{group.id === 0 ? "" : count(group.shards)}</td>
            {nodes.map((node) => (
              <td>{replica(group, node)}</td>
            ))}
          </tr>
        ))}
        <tr>
          <td colSpan={2} />
          {nodes.map((node) => (
            <td>
              <button
                class="quiet"
                aria-label={`Drain ${node.name}`}
                disabled={node.state !== "active"}
                onClick={() => open((close) => <DrainNode node={node} close={close} />)}
              >
                {node.state === "active" ? "Drain…" : node.state}
              </button>
            </td>
          ))}
        </tr>
      </Table>
    </Card>
  );
}

const PLAN_TONES: Partial<Record<Plan["state"], Tone>> = { running: "notice", done: "good", failed: "critical" };
const hasEnded = (step: Step): boolean => ["done", "failed", "undone"].includes(step.phase);
const isActive = (plan: Plan): boolean => ["running", "paused", "cancelling"].includes(plan.state);

function PlanItem({ plan, open }: { plan: Plan; open: Open }): VNode {
  const share = (step: Step): number => (hasEnded(step) ? 1 : Math.min(1, step.bytes_done / (step.bytes_total || 1)));
  const step = plan.steps.find((each) => each.reason) ?? plan.steps.find((each) => !hasEnded(each)) ?? plan.steps[0];
  const verbs: PlanVerb[] =
    plan.state === "running" ? ["Pause", "Cancel"] : plan.state === "paused" ? ["Resume", "Cancel"] : [];
  return (
    <li aria-label={`Plan ${String(plan.id)}`}>
      <div class="spread">
        <span>
          <strong>Plan {plan.id}</strong> {plan.kind} <Badge tone={PLAN_TONES[plan.state]}>{plan.state}</Badge>
        </span>
        <span>
          {verbs.map((verb) => (
            <button class="quiet" onClick={() => open((close) => <SteerPlan plan={plan} verb={verb} close={close} />)}>
              {verb}…
            </button>
          ))}
        </span>
      </div>
      {isActive(plan) && <progress max={plan.steps.length} value={plan.steps.reduce((sum, s) => sum + share(s), 0)} />}
      <p class="aside">
        {plan.steps.filter(hasEnded).length} of {count(plan.steps.length, "step")}
        {step && ` · ${step.what}`}
        {step && !hasEnded(step) && ` · ${step.phase}`}
        {step && step.bytes_done > 0 && ` · ${size(step.bytes_done)}`}
        {step?.reason && ` · ${step.reason}`}
      </p>
    </li>
  );
}

function Plans({ plans, open }: { plans: Plan[]; open: Open }): VNode {
  const ordered = [...plans].sort((a, b) => Number(isActive(b)) - Number(isActive(a)) || b.id - a.id);
  return (
    <Card title="Plans">
      {plans.length === 0 ? (
        <Empty title="No plans yet">
          <p>A move or a drain runs as a plan, and shows its progress here.</p>
        </Empty>
      ) : (
        <ul class="plans">
          {ordered.slice(0, Math.max(PLANS_SHOWN, plans.filter(isActive).length)).map((plan) => (
            <PlanItem plan={plan} open={open} />
          ))}
        </ul>
      )}
    </Card>
  );
}

function ShardRow({ shard, cluster, open }: { shard: Shard; cluster: Cluster; open: Open }): VNode {
  const cut = (key: string): string => (key.length > 40 ? `${key.slice(0, 40)}…` : key);
  // The node measures only the shards of its own replicas.
  const measured = (text: string): string => (shard.state === "" ? "–" : text);
  const hasOtherGroup = cluster.groups.filter((group) => group.id !== 0 && group.state === "serving").length > 1;
  return (
    <tr aria-label={`Shard ${String(shard.id)}`}>
      <th>{shard.id}</th>
      <td>{shard.keyspace}</td>
      <td class="mono">
        {shard.slots ? `slots ${shard.slots.join("–")}` : `${cut(shard.start) || "start"} – ${cut(shard.end) || "end"}`}
      </td>
      <td>
        group {shard.group} {shard.pinned && <Badge>pinned</Badge>}
        {!["", "serving"].includes(shard.state) && <Badge tone="notice">moving</Badge>}
      </td>
      <td class="number">{measured(count(shard.keys))}</td>
      <td class="number">{measured(size(shard.bytes))}</td>
      <td class="number">{measured(count(shard.operations_per_second))}</td>
      <td class="number">
        <button
          class="quiet"
          disabled={!hasOtherGroup}
          onClick={() => open((close) => <MoveShard shard={shard} cluster={cluster} close={close} />)}
        >
          Move…
        </button>
        <button
          class="quiet"
          disabled={shard.slots !== undefined && shard.slots[0] === shard.slots[1]}
          onClick={() => open((close) => <SplitShard shard={shard} close={close} />)}
        >
          Split…
        </button>
      </td>
    </tr>
  );
}

export function Shards(props: { query: Route["query"]; diagnosis: Diagnosis; refresh: () => void }): VNode {
  const { query, diagnosis } = props;
  const { cluster } = diagnosis;
  const first = numberIn(query.shard);
  const page = useLoaded(
    (signal) => get<Cluster>("/cluster", { query: { first_shard: first, shards_max: SHARDS_IN_PAGE }, signal }),
    [first],
    3000,
  );
  const [dialog, openDialog] = useDialog();
  const open: Open = (make) =>
    openDialog((close) =>
      make(() => {
        close();
        props.refresh();
        page.reload();
      }),
    );
  const table = useRef<HTMLDivElement>(null);
  const show = (shard: number): void => {
    go({ shard });
    table.current?.scrollIntoView();
  };
  const total = cluster.keyspaces.reduce((sum, keyspace) => sum + keyspace.shards, 0);
  const pager = <Pager first={first} size={SHARDS_IN_PAGE} total={total} go={(shard) => go({ shard })} />;
  return (
    <>
      <div class="pair">
        <Groups diagnosis={diagnosis} first={numberIn(query.group)} open={open} />
        <Plans plans={cluster.plans} open={open} />
      </div>
      <HeatMap show={show} />
      <div ref={table}>
        <Card title="Shards" tools={pager}>
          <Await data={page}>
            {({ shards }) => (
              <Table heads={["Shard", "Keyspace", "Range", "Owner", "#Keys", "#Size", "#Operations/s here", ""]}>
                {shards.map((shard) => (
                  <ShardRow key={shard.id} shard={shard} cluster={cluster} open={open} />
                ))}
              </Table>
            )}
          </Await>
        </Card>
      </div>
      {dialog}
    </>
  );
}
