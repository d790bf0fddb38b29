// The elements of a list, a set, a sorted set or a stream, a page at a time.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Bytes } from "../bytes";
import { useLoaded } from "../loading";
import { Shown, Table } from "../parts/basics";
import { Dialog, useDialog } from "../parts/dialog";
import { Form } from "../parts/form";
import { Await, Empty } from "../parts/states";
import { type Text, type Word, bytesIn, run as runCommand, send } from "./command";
import { ConsumerGroups } from "./consumers";
import { EDITS, type Edit } from "./edits";
import { BLOCK_BYTES, type Place, ifUnchanged } from "./store";

const ELEMENTS_IN_PAGE = 50;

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
  "MBbloom--": {
    heads: ["Fact", "Value"],
    load: async (run) => {
      const words = (await run<(string | number | null)[]>("BF.INFO")).map((word) => String(word ?? "none"));
      return { rows: words.flatMap((word, i) => (i % 2 === 0 ? [[word, words[i + 1] ?? ""]] : [])), next: undefined };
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

interface Props {
  place: Place;
  tag: string;
  type: string;
  changed: () => void;
}

function Pages({ place, tag, type, changed, kind }: Props & { kind: Kind }): VNode {
  const [dialog, open] = useDialog();
  const [starts, setStarts] = useState<string[]>([]);
  const from = starts.at(-1);
  const page = useLoaded(
    (signal) =>
      kind.load((name, ...words) => runCommand(place.keyspace, [name, place.key, ...words], { signal }), from),
    [place, tag, from],
  );
  const next = page.value?.next;
  const edits = EDITS[type];
  const write = (words: Word[]): Promise<void> =>
    ifUnchanged(tag, (guard) => send(place.keyspace, words, guard)).then(changed);
  const edit = (title: string, { inputs, words }: Edit): void =>
    open((close) => (
      <Form title={title} inputs={inputs} run={(...texts) => write(words(...texts))} close={close}>
        {inputs[0]?.type === "lines" && <p class="aside">\xHH is a byte, and \\ a backslash.</p>}
      </Form>
    ));
  const actions = ({ change, remove }: NonNullable<typeof edits>, cells: Bytes[]): VNode => {
    const element = cells.at(-1) ?? "";
    const confirm = (close: () => void): VNode => (
      <Dialog
        title="Delete the element"
        verb="Delete"
        isDangerous
        run={async () => write(await remove(place, cells))}
        close={close}
      >
        <Shown bytes={element} />
      </Dialog>
    );
    return (
      <td class="number">
        {change !== undefined && element.length <= BLOCK_BYTES && (
          <button class="quiet" onClick={() => edit("Edit the element", change(place.key, cells))}>
            Edit…
          </button>
        )}
        <button class="quiet" onClick={() => open(confirm)}>
          Delete…
        </button>
      </td>
    );
  };
  const row = (cells: Bytes[]): VNode => (
    <tr>
      {cells.map((cell, at) => (
        <td class={at === cells.length - 1 ? "wraps wide" : undefined}>
          <Shown bytes={cell} />
        </td>
      ))}
      {edits !== undefined && actions(edits, cells)}
    </tr>
  );
  return (
    <>
      {type === "stream" && <ConsumerGroups place={place} />}
      <div class="spread bar">
        <span />
        <span class="pager">
          {edits !== undefined && <button onClick={() => edit("Add an element", edits.add(place.key))}>Add…</button>}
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
            <Table heads={edits === undefined ? kind.heads : [...kind.heads, ""]}>{rows.map(row)}</Table>
          )
        }
      </Await>
      {dialog}
    </>
  );
}

export function Elements(props: Props): VNode {
  const { place, type } = props;
  const kind = KINDS[type];
  if (kind === undefined) return <Empty title={`This console cannot show a ${type}`} />;
  return <Pages key={`${type} ${place.keyspace} ${place.key}`} {...props} kind={kind} />;
}
