// How the cluster is, its nodes by region and zone, and the last hour.
import type { VNode } from "preact";
import type { ClusterNode, Diagnosis } from "../answers";
import { count, duration, size } from "../format";
import { Badge, Card, Icon } from "../parts/basics";
import type { Route } from "../route";
import { colorOfNode } from "../theme";
import { FindingItem } from "./findings";
import { Plots } from "./plots";

export const TONE_OF_STATE = { well: "good", degraded: "warning", unavailable: "critical" } as const;

function Verdict({ diagnosis }: { diagnosis: Diagnosis }): VNode {
  const { state, summary, findings, cluster, nodes } = diagnosis;
  const groups = cluster.groups.filter((group) => group.id !== 0 && group.state !== "gone");
  const shards = cluster.keyspaces.reduce((sum, keyspace) => sum + keyspace.shards, 0);
  const [first] = findings;
  const isExplained = state !== "well" && first !== undefined;
  return (
    <section class={`card verdict ${TONE_OF_STATE[state]}`}>
      <div class="headline">
        <span class="sign">
          <Icon name={TONE_OF_STATE[state]} />
        </span>
        <div>
          <h1 aria-live="polite">{summary}</h1>
          <p class="aside">
            {count(nodes.length, "node")} ·{" "}
            {shards === 0
              ? "groups and shards are known once there is a quorum"
              : `${count(groups.length, "group")} · ${count(shards, "shard")}`}
            {first !== undefined && (
              <>
                {" · "}
                <a href="#/findings">
                  {count(findings.length, "finding")}
                  {!isExplained && `: ${first.title}${findings.length > 1 ? ", …" : ""}`}
                </a>
              </>
            )}
          </p>
        </div>
      </div>
      {isExplained && (
        <ol class="findings">
          <FindingItem finding={first} />
        </ol>
      )}
    </section>
  );
}

function NodeTile({ node, diagnosis }: { node: ClusterNode; diagnosis: Diagnosis }): VNode {
  const vitals = diagnosis.nodes.find((each) => each.id === node.id);
  const groups = diagnosis.cluster.groups.filter((group) => group.id !== 0 && group.state !== "gone");
  const replicas = groups.filter((group) => group.voters.includes(node.id) || group.learners.includes(node.id));
  const known = (value: number | undefined, text: (value: number) => string): string =>
    value === undefined ? "–" : text(value);
  const limit = vitals?.memory_max_bytes ? ` of ${size(vitals.memory_max_bytes)}` : "";
  return (
    <article class={`node ${vitals?.answers ? "" : "silent"}`} aria-label={node.name}>
      <h3>
        <i class="swatch" style={{ background: `var(--${colorOfNode(node.id)})` }} />
        {node.name}
        <span class="aside">{node.id === diagnosis.node_id ? `${node.role}, this node` : node.role}</span>
        {!vitals?.answers ? (
          <Badge tone="critical">no answer</Badge>
        ) : (
          <Badge tone={node.state === "active" ? "good" : "warning"}>
            {node.state === "active" ? "up" : node.state}
          </Badge>
        )}
      </h3>
      <dl>
        <div>
          <dt>Leads</dt>
          <dd>
            {groups.length === 0
              ? "–"
              : `${count(groups.filter((group) => group.leader === node.id).length)} of ${count(replicas.length)}`}
          </dd>
        </div>
        <div>
          <dt>Memory</dt>
          <dd>{known(vitals?.memory_used_bytes, size) + limit}</dd>
        </div>
        <div>
          <dt>Free disk</dt>
          <dd>{known(vitals?.disk_free_bytes, size)}</dd>
        </div>
        <div>
          <dt>Up for</dt>
          <dd title={vitals?.release}>{known(vitals?.uptime_seconds, (seconds) => duration(seconds * 1000))}</dd>
        </div>
      </dl>
    </article>
  );
}

function Nodes({ diagnosis }: { diagnosis: Diagnosis }): VNode {
  const sites = new Map<string, ClusterNode[]>();
  for (const node of diagnosis.cluster.nodes.filter((each) => each.state !== "removed")) {
    const site = [node.region, node.zone].filter((name) => name !== "").join(" / ");
    sites.set(site, [...(sites.get(site) ?? []), node]);
  }
  return (
    <Card title="Nodes">
      <div class="sites">
        {[...sites.keys()].sort().map((site) => (
          <div class="site" style={{ flexGrow: sites.get(site)?.length }}>
            {(site !== "" || sites.size > 1) && <h3 class="aside">{site || "No region or zone"}</h3>}
            <div class="nodes">
              {sites.get(site)?.map((node) => (
                <NodeTile node={node} diagnosis={diagnosis} />
              ))}
            </div>
          </div>
        ))}
      </div>
    </Card>
  );
}

export function Overview({ query, diagnosis }: { query: Route["query"]; diagnosis: Diagnosis }): VNode {
  return (
    <>
      <Verdict diagnosis={diagnosis} />
      {diagnosis.cluster.nodes.length > 0 && <Nodes diagnosis={diagnosis} />}
      <Plots span={query.span} />
    </>
  );
}
