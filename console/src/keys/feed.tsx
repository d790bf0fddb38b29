// Reads the change feed of a keyspace. Only the button of NoFeed turns one on.
import type { VNode } from "preact";
import type { Change } from "./answers";
import { type Query, RequestError, post, request } from "../api";
import { type Bytes, toText } from "../bytes";
import { commandLine } from "../format";
import { Badge } from "../parts/basics";
import { Dialog, useDialog } from "../parts/dialog";
import { Empty } from "../parts/states";

export type FeedEvent = { name: "change"; change: Change } | { name: "gap" | "resolved" | "end" };

const CHANGES = ["set", "del", "expire", "clear"];

/** Yields the events of GET /watch as they come. Throws 412 if there is no feed. An EventSource could not log in. */
export async function* feedEvents(query: Query, signal: AbortSignal): AsyncGenerator<FeedEvent[]> {
  const response = await request("GET", "/watch", { query: { ...query, begin: "no" }, signal });
  if (response.body === null) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = ""; ;) {
      // A node cuts the stream of a user who has lost a right.
      const { done, value } = await reader.read().catch(() => ({ done: true, value: undefined }) as const);
      if (done) throw new RequestError(0, "the node has ended the stream");
      const blocks = (rest + value).split("\n\n");
      rest = blocks.pop() ?? "";
      yield blocks.flatMap((block): FeedEvent[] => {
        const [, name = "", data = ""] = /(?:^|\n)event: (\w+)\ndata: ([^\n]*)/.exec(block) ?? [];
        if (CHANGES.includes(name)) return [{ name: "change", change: JSON.parse(data) as Change }];
        if (name === "error") throw new RequestError(503, (JSON.parse(data) as { error: Error }).error.message);
        return name === "gap" || name === "resolved" || name === "end" ? [{ name }] : [];
      });
    }
  } finally {
    void reader.cancel().catch(() => undefined);
  }
}

export function ChangeBadge({ change }: { change: Change }): VNode {
  return <Badge tone={change.op === "set" ? "notice" : "warning"}>{change.cause ?? change.op}</Badge>;
}

export function NoFeed({ keyspace, begun }: { keyspace: Bytes; begun: () => void }): VNode {
  const [dialog, open] = useDialog();
  const name = toText(keyspace);
  const turnOn = (close: () => void): VNode => (
    <Dialog
      title="Turn on the change feed"
      verb="Turn on"
      command={commandLine(
        "fluxctl",
        "keyspace",
        "feed",
        "--old-values",
        ...(name.startsWith("-") ? ["--"] : []),
        name,
        "on",
      )}
      run={() => post("/cluster/keyspace/feed", { keyspace: name, old_values: true }).then(begun)}
      close={close}
    >
      <p>
        From now on each group of the keyspace keeps its changes, and the strings that they replace, for a day and up to
        256 MiB. Writes get a little slower.
      </p>
    </Dialog>
  );
  return (
    <Empty title="This keyspace keeps no changes">
      <p>With a change feed you see what happens to keys, and can put old values back.</p>
      <button class="primary" onClick={() => open(turnOn)}>
        Turn on the feed…
      </button>
      {dialog}
    </Empty>
  );
}
