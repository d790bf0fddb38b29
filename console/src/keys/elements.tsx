// The elements of a list, a set, a sorted set or a stream, a page at a time.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { request } from "../api";
import { type Bytes, fromText } from "../bytes";
import { useLoaded } from "../loading";
import { Shown, Table } from "../parts/basics";
import { Await, Empty } from "../parts/states";
import type { Place } from "./store";

const ELEMENTS_IN_PAGE = 50;

type Text = string | { bytes_base64: string };
const bytesIn = (text: Text): Bytes => (typeof text === "string" ? fromText(text) : atob(text.bytes_base64));

interface Page {
  rows: Bytes[][];
  next: string | undefined;
}

type Run = <Answer>(name: string, ...words: (string | number)[]) => Promise<Answer>;

interface Kind {
  heads: string[];
  /** `from` is the `next` of the page before. */
  load: (run: Run, from: string | undefined) => Promise<Page>;
}

/** `rows` has one more than a page if another page follows. */
const pageOf = (rows: Bytes[][]): Page => ({
  rows: rows.slice(0, ELEMENTS_IN_PAGE),
  next: rows[ELEMENTS_IN_PAGE]?.[0],
});

const KINDS: Record<string, Kind | undefined> = {
  list: {
    heads: ["Index", "Value"],
    async load(run, from = "0") {
      const values = await run<Text[]>("LRANGE", from, Number(from) + ELEMENTS_IN_PAGE);
      return pageOf(values.map((value, at) => [String(Number(from) + at), bytesIn(value)]));
    },
  },
  set: {
    heads: ["Member"],
    async load(run, from = "0") {
      const [cursor, members] = await run<[string, Text[]]>("SSCAN", from, "COUNT", ELEMENTS_IN_PAGE);
      return { rows: members.map((member) => [bytesIn(member)]), next: cursor === "0" ? undefined : cursor };
    },
  },
  zset: {
    heads: ["Rank", "Score", "Member"],
    async load(run, from = "0") {
      const pairs = await run<[Text, string][]>("ZRANGE", from, Number(from) + ELEMENTS_IN_PAGE, "WITHSCORES");
      return pageOf(pairs.map(([member, score], at) => [String(Number(from) + at), score, bytesIn(member)]));
    },
  },
  stream: {
    heads: ["Id", "Fields"],
    async load(run, from = "-") {
      const entries = await run<[string, Text[]][]>("XRANGE", from, "+", "COUNT", ELEMENTS_IN_PAGE + 1);
      const joined = (fields: Text[]): Bytes =>
        fields.map((text, at) => (at % 2 === 1 ? "=" : at > 0 ? " " : "") + bytesIn(text)).join("");
      return pageOf(entries.map(([id, fields]) => [id, joined(fields)]));
    },
  },
};

function runnerOf(place: Place, signal: AbortSignal): Run {
  return async <Answer,>(name: string, ...words: (string | number)[]) => {
    const body = JSON.stringify([name, { bytes_base64: btoa(place.key) }, ...words]);
    const response = await request("POST", "/command", { query: { keyspace: place.keyspace }, body, signal });
    return ((await response.json()) as { answer: Answer }).answer;
  };
}

function Pages({ place, tag, kind }: { place: Place; tag: string; kind: Kind }): VNode {
  const [starts, setStarts] = useState<string[]>([]);
  const from = starts.at(-1);
  const page = useLoaded((signal) => kind.load(runnerOf(place, signal), from), [place, tag, from]);
  const next = page.value?.next;
  const row = (cells: Bytes[]): VNode => (
    <tr>
      {cells.map((cell, at) => (
        <td class={at === cells.length - 1 ? "wraps wide" : undefined}>
          <Shown bytes={cell} />
        </td>
      ))}
    </tr>
  );
  return (
    <>
      <div class="spread bar">
        <span />
        <span class="pager">
          <button
            class="quiet"
            aria-label="Previous page"
            disabled={starts.length === 0}
            onClick={() => setStarts(starts.slice(0, -1))}
          >
            ‹
          </button>
          page {starts.length + 1}
          <button
            class="quiet"
            aria-label="Next page"
            disabled={next === undefined}
            onClick={() => next !== undefined && setStarts([...starts, next])}
          >
            ›
          </button>
        </span>
      </div>
      <Await data={page}>
        {({ rows }) =>
          rows.length === 0 ? (
            <Empty title="This page has no elements" />
          ) : (
            <Table heads={kind.heads}>{rows.map(row)}</Table>
          )
        }
      </Await>
    </>
  );
}

export function Elements({ place, tag, type }: { place: Place; tag: string; type: string }): VNode {
  const kind = KINDS[type];
  if (kind === undefined) return <Empty title={`This console cannot show a ${type}`} />;
  return <Pages key={`${type} ${place.keyspace} ${place.key}`} place={place} tag={tag} kind={kind} />;
}
