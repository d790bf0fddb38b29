// The past of a key, from the change feed.
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Change } from "./answers";
import { hasStatus } from "../api";
import { type Bytes, bytesOf, toArray } from "../bytes";
import { clock, count, size } from "../format";
import { useLoaded } from "../loading";
import { Badge, Pager, Shown } from "../parts/basics";
import { Dialog, useDialog } from "../parts/dialog";
import { Await, Empty } from "../parts/states";
import { difference } from "./difference";
import { ChangeBadge, NoFeed, feedEvents } from "./feed";
import { type Place, ask, change as write } from "./store";

const CHANGES_KEPT = 500;
const CHANGES_IN_PAGE = 10;
const COMPARED_BYTES_MAX = 32 << 10;
const LINES_SHOWN = 60;
const FIELDS_SHOWN = 20;

interface Past {
  /** The newest ones, the oldest first. */
  changes: Change[];
  total: number;
}

async function loadPast(place: Place, signal: AbortSignal): Promise<Past> {
  const past: Past = { changes: [], total: 0 };
  const query = { ...place, from: 0, until: "now", value_bytes_max: COMPARED_BYTES_MAX };
  for await (const events of feedEvents(query, signal)) {
    for (const event of events) {
      if (event.name === "end") return { ...past, changes: past.changes.slice(-CHANGES_KEPT) };
      if (event.name !== "change") continue;
      past.total++;
      if (past.changes.push(event.change) > 2 * CHANGES_KEPT) past.changes.splice(0, CHANGES_KEPT);
    }
  }
  return past;
}

export function Difference({ before, after }: { before: Bytes | undefined; after: Bytes | undefined }): VNode {
  const lines = useMemo(() => difference(before, after), [before, after]);
  if (before === after) return <p class="aside">{after === undefined ? "" : "The value is the same."}</p>;
  return (
    <div class="difference">
      {lines.slice(0, LINES_SHOWN).map((line) => (
        <div class={line.kind}>
          {line.kind === "skipped" ? "…" : line.bytes === "" ? " " : <Shown bytes={line.bytes} most={500} hasLines />}
        </div>
      ))}
      {lines.length > LINES_SHOWN && <div class="skipped">… {count(lines.length - LINES_SHOWN)} more lines</div>}
    </div>
  );
}

interface Props {
  place: Place;
  /** Of the key as it is now. */
  tag: string | undefined;
  /** The type of the key, if it is a collection now. */
  collection: string | undefined;
  changed: () => void;
}

export function History({ place, tag, collection, changed }: Props): VNode {
  const past = useLoaded((signal) => loadPast(place, signal), [place, tag]);
  const [first, setFirst] = useState(0);
  const [dialog, open] = useDialog();
  if (hasStatus(past.error, 412)) return <NoFeed keyspace={place.keyspace} begun={past.reload} />;

  const button = (title: string, preview: Bytes, dropsAll: boolean, run: () => Promise<void>): VNode => {
    const confirm = (close: () => void): VNode => (
      <Dialog title={title} verb="Put back" isDangerous={dropsAll} run={() => run().then(changed)} close={close}>
        <p>This is a new write, and the key keeps its expiry. It fails if the key has changed since it was loaded.</p>
        {dropsAll && <strong>The key is a {collection} now. This deletes all its elements.</strong>}
        <pre class="value">
          <Shown bytes={preview} most={2000} hasLines />
        </pre>
      </Dialog>
    );
    return <button onClick={() => open(confirm)}>Put back…</button>;
  };
  // The feed has sent only the beginning of a long value.
  const putBackValue = (at: bigint, preview: Bytes): VNode =>
    button("Put this value back", preview, collection !== undefined, async () => {
      const body = await (await ask("GET", "/kv/", place, { query: { at: String(at) } })).blob();
      await write("PUT", "/kv/", place, tag, { query: { ttl: "keep" }, body });
    });
  const putBackField = (name: Bytes, value: Bytes): VNode =>
    button("Put this field back", value, false, () =>
      write("PUT", "/field/", place, tag, { query: { name }, body: toArray(value) }),
    );

  const entry = (change: Change, earlier: Change | undefined): VNode => {
    const value = bytesOf(change, "value");
    const isLinked = earlier !== undefined && (change.prev === earlier.version || change.op === "clear");
    const isPresent = tag === `"${change.version}"`;
    const isCut = change.value_bytes !== undefined || change.old_bytes !== undefined;
    return (
      <li key={change.version}>
        <div class="spread">
          <span>
            <time title={`${change.time}, version ${change.version}`}>{clock(change.time)}</time>{" "}
            <ChangeBadge change={change} /> {isPresent && <Badge tone="good">present</Badge>}{" "}
            {value !== undefined && <span class="aside">{size(change.value_bytes ?? value.length)}</span>}
            {isCut && <span class="aside">; only the first {size(COMPARED_BYTES_MAX)} are compared</span>}
          </span>
          {value !== undefined && !isPresent && putBackValue(BigInt(change.version), value)}
        </div>
        <Difference
          before={bytesOf(change, "old") ?? (isLinked ? bytesOf(earlier, "value") : undefined)}
          after={value}
        />
        {change.fields?.slice(0, FIELDS_SHOWN).map((field) => {
          const [name = "", content] = [bytesOf(field, "name"), bytesOf(field, "value")];
          return (
            <div class="spread field-change">
              <span>
                <Shown bytes={name} most={60} />{" "}
                {content === undefined ? (
                  <em>was deleted</em>
                ) : (
                  <>
                    {" "}
                    = <Shown bytes={content} />
                  </>
                )}
              </span>
              {content !== undefined && !isPresent && putBackField(name, content)}
            </div>
          );
        })}
        {(change.fields?.length ?? 0) > FIELDS_SHOWN && (
          <p class="aside">and {count((change.fields?.length ?? 0) - FIELDS_SHOWN)} more fields</p>
        )}
        {change.elements !== undefined && (
          <p class="aside">
            {count(change.elements.length, "edit")} of the {change.type}
          </p>
        )}
      </li>
    );
  };

  const list = ({ changes, total }: Past): VNode => {
    const [oldest] = changes;
    if (oldest === undefined) return <Empty title="The feed has no change of this key" />;
    const entries = changes.map((change, i) => () => entry(change, changes[i - 1])).reverse();
    const original = bytesOf(oldest, "old");
    if (original !== undefined) {
      entries.push(() => (
        <li key="original">
          <div class="spread">
            <span>Before that</span>
            {putBackValue(BigInt(oldest.version) - 1n, original)}
          </div>
          <Difference before={undefined} after={original} />
        </li>
      ));
    }
    return (
      <>
        <div class="spread bar">
          <span class="aside">
            {count(total, "change")} in the feed
            {total > changes.length && `; here are the newest ${count(changes.length)}`}
          </span>
          <Pager first={first} size={CHANGES_IN_PAGE} total={entries.length} go={setFirst} />
        </div>
        <ol class="history">{entries.slice(first, first + CHANGES_IN_PAGE).map((make) => make())}</ol>
      </>
    );
  };
  return (
    <>
      <Await data={past}>{list}</Await>
      {dialog}
    </>
  );
}
