// The groups of a stream, and the consumers and pending entries of one of them.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Bytes } from "../bytes";
import { count, duration } from "../format";
import { useLoaded } from "../loading";
import { Pager, Shown, Table } from "../parts/basics";
import { Await } from "../parts/states";
import { type Text, type Word, bytesIn, run } from "./command";
import type { Place } from "./store";

const EVERY_MS = 3000;
const ROWS = 10;

interface Group {
  name: Text;
  consumers: number;
  pending: number;
  lag: number | null;
  "last-delivered-id": string;
}
interface Consumer {
  name: Text;
  pending: number;
  idle: number;
}
type Pending = [id: string, consumer: Text, idleMs: number, deliveries: number];

async function maps<Row>(place: Place, words: Word[], signal: AbortSignal): Promise<Row[]> {
  return (await run<[string, unknown][][]>(place.keyspace, words, { signal })).map(
    (pairs) => Object.fromEntries(pairs) as Row,
  );
}

function Rows<Row>({ heads, all, row }: { heads: string[]; all: Row[]; row: (each: Row) => VNode }): VNode {
  const [first, setFirst] = useState(0);
  if (all.length === 0) return <></>;
  return (
    <div class="bar">
      <Table heads={heads}>{all.slice(first, first + ROWS).map(row)}</Table>
      <Pager first={first} size={ROWS} total={all.length} go={setFirst} />
    </div>
  );
}

function Members({ place, group }: { place: Place; group: Bytes }): VNode {
  const data = useLoaded(
    (signal) =>
      Promise.all([
        maps<Consumer>(place, ["XINFO", "CONSUMERS", place.key, group], signal),
        run<Pending[]>(place.keyspace, ["XPENDING", place.key, group, "-", "+", 10 * ROWS], { signal }),
      ]),
    [place, group],
    EVERY_MS,
  );
  const consumer = ({ name, pending, idle }: Consumer): VNode => (
    <tr>
      <th class="wide">
        <Shown bytes={bytesIn(name)} most={60} />
      </th>
      <td class="number">{count(pending)}</td>
      <td class="number">{duration(idle)}</td>
    </tr>
  );
  const entry = ([id, owner, idle, deliveries]: Pending): VNode => (
    <tr>
      <td class="mono">{id}</td>
      <td class="wide">
        <Shown bytes={bytesIn(owner)} most={60} />
      </td>
      <td class="number">{count(deliveries)}</td>
      <td class="number">{duration(idle)}</td>
    </tr>
  );
  return (
    <Await data={data}>
      {([consumers, pending]) => (
        <>
          <Rows heads={["Consumer", "#Pending", "#Idle"]} all={consumers} row={consumer} />
          <Rows heads={["Oldest pending entries", "Consumer", "#Deliveries", "#Idle"]} all={pending} row={entry} />
        </>
      )}
    </Await>
  );
}

export function ConsumerGroups({ place }: { place: Place }): VNode {
  const groups = useLoaded((signal) => maps<Group>(place, ["XINFO", "GROUPS", place.key], signal), [place], EVERY_MS);
  const [chosen, choose] = useState<Bytes>();
  const row = (group: Group): VNode => {
    const name = bytesIn(group.name);
    return (
      <tr>
        <th class="wide">
          <Shown bytes={name} most={60} />
        </th>
        <td class="mono">{group["last-delivered-id"]}</td>
        <td class="number">{group.lag === null ? "unknown" : count(group.lag)}</td>
        <td class="number">{count(group.pending)}</td>
        <td class="number">
          <button
            class="quiet"
            aria-expanded={name === chosen}
            onClick={() => choose(name === chosen ? undefined : name)}
          >
            {name === chosen ? "Hide" : "Show"} {count(group.consumers, "consumer")}
          </button>
        </td>
      </tr>
    );
  };
  return (
    <section aria-label="Consumer groups">
      <Await data={groups}>
        {(all) => <Rows heads={["Group", "Delivered up to", "#Lag", "#Pending", ""]} all={all} row={row} />}
      </Await>
      {chosen !== undefined && <Members key={chosen} place={place} group={chosen} />}
    </section>
  );
}
