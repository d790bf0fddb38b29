// Slow requests, change streams, standbys, backups and maintenance. Each part needs its own right, and fails alone.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Backups, Diagnosis, Replication, SlowRequest, SlowRequests, StopAnswer } from "../answers";
import { get } from "../api";
import { type Bytes, bytesOf, fromText, toText, unescaped } from "../bytes";
import { clock, commandLine, duration, micros, size } from "../format";
import type { KeyPage } from "../keys/answers";
import { useLoaded } from "../loading";
import { Badge, Card, Command, Pager, Shown, Table } from "../parts/basics";
import { Await, Empty } from "../parts/states";

const EVERY_MS = 3000;
const ROWS_IN_PAGE = 10;

function Stages({ request, longest }: { request: SlowRequest; longest: number }): VNode {
  const { took_us, queued_us, synced_us, replicated_us, answered_us } = request;
  const bar = (stage: string, from: number, length: number): VNode => (
    <i
      class={stage}
      style={{ left: `${String((from / longest) * 100)}%`, width: `${String((length / longest) * 100)}%` }}
    />
  );
  const label =
    `queued ${micros(queued_us)}, synced ${micros(synced_us)}, ` +
    `replicated ${micros(replicated_us)}, answered ${micros(answered_us)}`;
  // The sync and the replication of a write run at the same time.
  return (
    <div class="stages" role="img" aria-label={label} title={label}>
      {bar("unknown", 0, took_us)}
      {bar("queued", 0, queued_us)}
      {bar("replicated", queued_us, replicated_us)}
      {bar("answered", took_us - answered_us, answered_us)}
      {bar("synced", queued_us, Math.min(synced_us, took_us - queued_us))}
    </div>
  );
}

function SlowRequests(): VNode {
  const slow = useLoaded((signal) => get<SlowRequests>("/cluster/slow", { signal }), [], EVERY_MS);
  const [first, setFirst] = useState(0);
  const page = slow.value?.requests.slice(first, first + ROWS_IN_PAGE) ?? [];
  const longest = Math.max(1, ...page.map((request) => request.took_us));
  const tools = (
    <>
      <span class="stage-names aside">
        {["queued", "synced", "replicated", "answered", "unknown"].map((stage) => (
          <span>
            <i class={`swatch ${stage}`} /> {stage === "unknown" ? "elsewhere, such as at the leader" : stage}
          </span>
        ))}
      </span>
      <Pager first={first} size={ROWS_IN_PAGE} total={slow.value?.requests.length ?? 0} go={setFirst} />
    </>
  );
  return (
    <Card title="Slow requests" tools={tools}>
      <Await data={slow}>
        {({ requests }) =>
          requests.length === 0 ? (
            <Empty title="No request was slow" />
          ) : (
            <Table heads={["Time", "Node", "Request", "Key", "#Took", "Stages"]}>
              {page.map((request) => (
                <tr>
                  <td>{clock(request.at_ms)}</td>
                  <td>{request.node}</td>
                  <td>
                    <Shown bytes={fromText(request.command)} most={40} /> <span class="aside">{request.door}</span>{" "}
                    {request.outcome !== "ok" && <Badge tone="warning">{request.outcome}</Badge>}
                  </td>
                  <td>{request.key !== "" && <Shown bytes={unescaped(request.key)} most={40} />}</td>
                  <td class="number">{micros(request.took_us)}</td>
                  <td class="wide">
                    <Stages request={request} longest={longest} />
                  </td>
                </tr>
              ))}
            </Table>
          )
        }
      </Await>
    </Card>
  );
}

interface Sink {
  stream: Bytes;
  name: string;
  /** Up to when it has the changes; 0: not known. */
  deliveredMs: number;
  problem: string;
}

/** Reads the keyspace `streams` (docs/formats/stream.md), into which a user may have written anything. */
async function loadSinks(signal: AbortSignal): Promise<Sink[]> {
  const values = new Map<Bytes, Bytes>();
  for (let cursor: string | null = ""; cursor !== null && values.size < 4000;) {
    const page: KeyPage = await get("/kv", { query: { keyspace: "streams", limit: 1000, cursor }, signal });
    for (const item of page.items) values.set(bytesOf(item, "key") ?? "", bytesOf(item, "value") ?? "");
    cursor = page.cursor;
  }
  return [...values.keys()].sort().flatMap((key): Sink[] => {
    if (!key.endsWith("/state")) return [];
    const stream = key.slice(0, -"/state".length);
    try {
      const state = JSON.parse(toText(values.get(key) ?? "")) as {
        paused?: boolean;
        problem?: string;
        sinks: { name: string; place?: string; problem?: string }[];
      };
      const stopped = !values.has(`${stream}/owner`) ? "nobody delivers it" : state.paused ? "paused" : "";
      return state.sinks.map((sink) => ({
        stream,
        name: String(sink.name),
        deliveredMs: Number(BigInt(sink.place?.split(".")[0] ?? 0) >> 16n),
        problem: String(stopped || sink.problem || state.problem || ""),
      }));
    } catch {
      return [];
    }
  });
}

function Streams({ diagnosis }: { diagnosis: Diagnosis }): VNode {
  const hasStreams = diagnosis.cluster.keyspaces.some((keyspace) => keyspace.name === "streams");
  const sinks = useLoaded((signal) => (hasStreams ? loadSinks(signal) : Promise.resolve([])), [hasStreams], EVERY_MS);
  return (
    <Card title="Change streams">
      <Await data={sinks}>
        {(all) =>
          all.length === 0 ? (
            <Empty title="No change streams">
              <p>A stream delivers every change to a database, a broker or a file.</p>
              <Command text="fluxkv cdc --to sqlite:archive.db" />
            </Empty>
          ) : (
            <Table heads={["Stream", "Sink", "#Behind", "State"]}>
              {all.map((sink) => (
                <tr>
                  <td>
                    <Shown bytes={sink.stream} most={40} />
                  </td>
                  <td class="wraps">
                    <Shown bytes={fromText(sink.name)} most={80} />
                  </td>
                  <td class="number">
                    {sink.deliveredMs === 0 ? "–" : duration(Math.max(0, diagnosis.now_ms - sink.deliveredMs))}
                  </td>
                  <td class="wraps">{sink.problem.slice(0, 200) || <Badge tone="good">running</Badge>}</td>
                </tr>
              ))}
            </Table>
          )
        }
      </Await>
    </Card>
  );
}

function Standbys({ diagnosis }: { diagnosis: Diagnosis }): VNode {
  const nodes = diagnosis.cluster.nodes.filter((node) => node.role !== "voter" && node.state !== "removed");
  const status = useLoaded(
    async (signal) => (nodes.length === 0 ? [] : (await get<Replication>("/cluster/replication", { signal })).groups),
    [nodes.length],
    EVERY_MS,
  );
  return (
    <Card title="Standbys and readers" tools={nodes.length > 0 && <Badge>{diagnosis.cluster.mode}</Badge>}>
      <Await data={status}>
        {(groups) =>
          nodes.length === 0 ? (
            <Empty title="No standbys">
              <p>A standby follows the voters from another machine or site, and can take over.</p>
              <Command text="fluxkv server --join HOST:7380 --join-as standby" />
            </Empty>
          ) : (
            <Table heads={["Node", "Role", "State", "#Behind", "#Missing"]}>
              {nodes.map((node) => {
                const copies = groups.flatMap((group) => group.copies.filter((copy) => copy.node === node.id));
                const worst = ["silent", "snapshot", "catching_up", "streaming"].find((state) =>
                  copies.some((copy) => copy.state === state),
                );
                const tone = worst === "streaming" ? "good" : worst === "silent" ? "critical" : "warning";
                return (
                  <tr>
                    <th>{node.name}</th>
                    <td>{node.role}</td>
                    <td>
                      <Badge tone={tone}>{worst?.replace("_", " ") ?? "unknown"}</Badge>
                    </td>
                    <td class="number">{micros(Math.max(0, ...copies.map((copy) => copy.synced_lag.age_us)))}</td>
                    <td class="number">{size(copies.reduce((sum, copy) => sum + copy.synced_lag.bytes, 0))}</td>
                  </tr>
                );
              })}
            </Table>
          )
        }
      </Await>
    </Card>
  );
}

function Backups(): VNode {
  const reports = useLoaded((signal) => get<Backups>("/cluster/backups", { signal }), [], EVERY_MS);
  return (
    <Card title="Backups">
      <Await data={reports}>
        {({ backups }) =>
          backups.length === 0 ? (
            <Empty title="No backups">
              <p>
                The <a href="#/findings">findings</a> have the command for the first one.
              </p>
            </Empty>
          ) : (
            <Table heads={["Place", "Kind", "Complete up to", "#Behind"]}>
              {backups.map((backup) => (
                <tr>
                  <td class="wraps">
                    <Shown bytes={fromText(backup.place)} />
                  </td>
                  <td>{backup.continuous ? "continuous" : "single"}</td>
                  <td>{backup.complete_at_ms === 0 ? "the first copy is under way" : clock(backup.complete_at_ms)}</td>
                  <td class="number">{backup.complete_at_ms === 0 ? "–" : duration(backup.age_ms)}</td>
                </tr>
              ))}
            </Table>
          )
        }
      </Await>
    </Card>
  );
}

function Maintenance({ diagnosis }: { diagnosis: Diagnosis }): VNode {
  const names = diagnosis.cluster.nodes.filter((node) => node.state !== "removed").map((node) => node.name);
  const [node, setNode] = useState(names[0] ?? "");
  const answer = useLoaded(
    (signal) => get<StopAnswer>("/cluster/can-stop", { query: { node: fromText(node) }, signal }),
    [node],
    EVERY_MS,
  );
  const choice = (
    <select aria-label="Node" value={node} onChange={(event) => setNode(event.currentTarget.value)}>
      {names.map((name) => (
        <option>{name}</option>
      ))}
    </select>
  );
  return (
    <Card title="Maintenance" tools={choice}>
      <Await data={answer}>
        {({ can_stop, waits_for, pauses }) => (
          <Empty title={`${node} ${can_stop ? "can stop now" : "cannot stop without harm"}`}>
            {[...waits_for, ...pauses].slice(0, ROWS_IN_PAGE).map((reason) => (
              <p>{reason}</p>
            ))}
            <Command text={commandLine("fluxctl", "node", "can-stop", node, "--wait")} />
          </Empty>
        )}
      </Await>
    </Card>
  );
}

export function Operations({ diagnosis }: { diagnosis: Diagnosis }): VNode {
  return (
    <>
      <SlowRequests />
      <div class="pair even">
        <Streams diagnosis={diagnosis} />
        <Standbys diagnosis={diagnosis} />
        <Backups />
        <Maintenance diagnosis={diagnosis} />
      </div>
    </>
  );
}
