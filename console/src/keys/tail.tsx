// The changes of a keyspace as they happen.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Change } from "./answers";
import { hasStatus } from "../api";
import { type Bytes, bytesOf, escaped, unescaped } from "../bytes";
import { clock, count, size } from "../format";
import { asError, pause } from "../loading";
import { Badge, Card, Shown, Table } from "../parts/basics";
import { Empty, Failure, Loading } from "../parts/states";
import { address, go } from "../route";
import { ChangeBadge, NoFeed, feedEvents } from "./feed";
import { type KeysProps, KeyspaceChoice } from "./keys";

const ROWS_KEPT = 100;
const DRAW_EVERY_MS = 250;
// Nobody reads more. Beyond it the tail leaves the feed for a while, which spares the node.
const CHANGES_IN_SECOND_MAX = 500;
const REST_MS = 2000;

/** Null stands for changes that were left out. */
type Entry = Change | null;

interface State {
  /** The newest first. */
  entries: Entry[];
  isConnected: boolean;
  /** Changes come too fast to show them all. */
  isFlooded?: boolean;
  error?: Error;
}

async function follow(keyspace: Bytes, prefix: Bytes, state: State, signal: AbortSignal): Promise<void> {
  const add = (entries: Entry[]): void => {
    if (entries.length > 0) state.entries = [...entries.reverse(), ...state.entries].slice(0, ROWS_KEPT);
  };
  while (!signal.aborted) {
    if (state.entries[0]) add([null]);
    try {
      let window = { began: Date.now(), changes: 0 };
      for await (const events of feedEvents({ keyspace, prefix, value_bytes_max: 120 }, signal)) {
        Object.assign(state, { isConnected: true, error: undefined });
        add(
          events.flatMap((event): Entry[] =>
            event.name === "change" ? [event.change] : event.name === "gap" ? [null] : [],
          ),
        );
        if (Date.now() - window.began > 1000) {
          window = { began: Date.now(), changes: 0 };
          state.isFlooded = false;
        }
        window.changes += events.length;
        state.isFlooded ||= window.changes > CHANGES_IN_SECOND_MAX;
        if (window.changes > CHANGES_IN_SECOND_MAX || document.hidden) break;
      }
    } catch (thrown) {
      if (signal.aborted) return;
      Object.assign(state, { isConnected: false, error: asError(thrown) });
    }
    await pause(REST_MS, signal);
  }
}

function ChangeRow({ change, keyspace }: { change: Change; keyspace: Bytes }): VNode {
  const key = bytesOf(change, "key");
  const value = bytesOf(change, "value");
  return (
    <tr>
      <td title={change.time}>{clock(change.time)}</td>
      <td>
        <ChangeBadge change={change} />
      </td>
      <td>
        {key === undefined ? (
          <em>a range of keys</em>
        ) : (
          <a href={address("keys", { keyspace, key, tab: "history" })}>
            <Shown bytes={key} most={60} />
          </a>
        )}
      </td>
      <td class="wide">
        {value !== undefined && <Shown bytes={value} />}
        {change.value_bytes !== undefined && <span class="aside">… {size(change.value_bytes)}</span>}
        {change.fields !== undefined && <span class="aside">{count(change.fields.length, "field")}</span>}
        {change.elements !== undefined && <span class="aside">{count(change.elements.length, "edit")}</span>}
      </td>
    </tr>
  );
}

export function Tail({ query, keyspaces }: KeysProps): VNode {
  const keyspace = query.keyspace ?? "default";
  const prefix = query.prefix ?? "";
  const subject = JSON.stringify([keyspace, prefix]);
  const [shown, setShown] = useState<State & { subject: string }>();
  const [isPaused, setPaused] = useState(false);
  const [round, setRound] = useState(0);
  const present = shown?.subject === subject ? shown : undefined;
  useEffect(() => {
    if (isPaused) return;
    const abort = new AbortController();
    const state: State = { entries: present?.entries ?? [], isConnected: false };
    void follow(keyspace, prefix, state, abort.signal);
    const isShown = (each?: State): boolean =>
      each?.entries === state.entries &&
      each.isConnected === state.isConnected &&
      each.error === state.error &&
      each.isFlooded === state.isFlooded;
    const timer = setInterval(
      () => setShown((before) => (isShown(before) ? before : { ...state, subject })),
      DRAW_EVERY_MS,
    );
    return () => {
      abort.abort();
      clearInterval(timer);
    };
  }, [subject, isPaused, round]);

  const tools = (
    <>
      {present?.isConnected && !isPaused && <Badge tone="good">live</Badge>}
      <KeyspaceChoice query={query} keyspaces={keyspaces} />
      <input
        key={prefix}
        type="search"
        aria-label="Prefix"
        placeholder="Keys that begin with"
        defaultValue={escaped(prefix)}
        onChange={(event) => go({ prefix: unescaped(event.currentTarget.value) || undefined })}
      />
      <button onClick={() => setPaused(!isPaused)}>{isPaused ? "Go on" : "Pause"}</button>
    </>
  );
  const content = ({ entries, isConnected, isFlooded, error }: State): VNode => {
    if (hasStatus(error, 412)) return <NoFeed keyspace={keyspace} begun={() => setRound(round + 1)} />;
    return (
      <>
        {error !== undefined && <Failure error={error} />}
        {isFlooded && (
          <p class="failure warning">Changes come too fast to show them all. Choose a prefix to miss none.</p>
        )}
        {entries.length === 0 && isConnected && <Empty title="Waiting for the next change" />}
        {entries.length > 0 && (
          <Table heads={["Time", "Change", "Key", "Value"]}>
            {entries.map((entry) =>
              entry === null ? (
                <tr>
                  <td class="aside" colSpan={4}>
                    Changes may be missing here.
                  </td>
                </tr>
              ) : (
                <ChangeRow change={entry} keyspace={keyspace} />
              ),
            )}
          </Table>
        )}
      </>
    );
  };
  return (
    <Card title="Changes" tools={tools}>
      {present === undefined ? !isPaused && <Loading /> : content(present)}
    </Card>
  );
}
