// The fields of a hash, a page at a time.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { FieldPage } from "./answers";
import { hasStatus } from "../api";
import { type Bytes, bytesOf } from "../bytes";
import { size } from "../format";
import { asError, useLoaded } from "../loading";
import { Shown, Table } from "../parts/basics";
import { Dialog, useDialog } from "../parts/dialog";
import { Await, Empty, Failure } from "../parts/states";
import { Editor } from "./editor";
import { parseSearch } from "./search";
import { BLOCK_BYTES, type Place, ask, bodyOf, change, download } from "./store";

const FIELDS_IN_PAGE = 50;
const FIELDS_SEARCHED = 10_000;
const ROWS_MAX = 600;

/** Goes on until a page has fields. A search looks at more and more fields at a time. */
async function loadPage(place: Place, from: string, search: string, signal: AbortSignal): Promise<FieldPage> {
  const { prefix, pattern } = parseSearch(search);
  const match = pattern ?? (prefix === "" ? undefined : `${prefix.replace(/[*?[\\]/g, "\\$&")}*`);
  for (let cursor = from, limit = FIELDS_IN_PAGE, most = FIELDS_SEARCHED; ;) {
    try {
      const response = await ask("GET", "/fields/", place, { query: { cursor, limit, match }, signal });
      const page = (await response.json()) as FieldPage;
      if (page.fields.length > 0 || page.cursor === null) return page;
      cursor = page.cursor;
      limit = Math.min(limit * 4, most);
    } catch (error) {
      // Large values fill an answer early.
      if (!hasStatus(error, 413) || limit === 1) throw error;
      most = limit = Math.ceil(limit / 8);
    }
  }
}

export function Fields({ place, tag, changed }: { place: Place; tag: string; changed: () => void }): VNode {
  const [search, setSearch] = useState("");
  const [cursors, setCursors] = useState(["0"]);
  const [error, setError] = useState<Error>();
  const [dialog, open] = useDialog();
  const cursor = cursors.at(-1) ?? "0";
  const page = useLoaded((signal) => loadPage(place, cursor, search, signal), [place, tag, cursor, search]);

  const attempt = (work: () => Promise<void>): void => {
    setError(undefined);
    work().catch((thrown: unknown) => setError(asError(thrown)));
  };
  const read = (name: Bytes): Promise<Response> => ask("GET", "/field/", place, { query: { name } });
  const save = (body: BlobPart, name: Bytes): Promise<void> =>
    change("PUT", "/field/", place, tag, { query: { name }, body }).then(changed);
  const edit = async (name: Bytes, bytes: number): Promise<void> => {
    const value = bytes > BLOCK_BYTES ? undefined : await bodyOf(await read(name));
    open((close) => <Editor title="Edit the field" value={value} save={(body) => save(body, name)} close={close} />);
  };
  const remove = (name: Bytes): void => {
    const run = (): Promise<void> => change("DELETE", "/field/", place, tag, { query: { name } }).then(changed);
    open((close) => (
      <Dialog title="Delete the field" verb="Delete" isDangerous run={run} close={close}>
        <Shown bytes={name} />
      </Dialog>
    ));
  };
  const add = (): void =>
    open((close) => <Editor title="Set a field" nameLabel="Name" value="" save={save} close={close} />);

  const row = (field: FieldPage["fields"][number]): VNode => {
    const name = bytesOf(field, "name") ?? "";
    const value = bytesOf(field, "value");
    const bytes = field.value_bytes ?? value?.length ?? 0;
    return (
      <tr>
        <th class="wraps">
          <Shown bytes={name} most={100} />
        </th>
        <td class="wraps wide">
          {value === undefined ? <span class="aside">{size(bytes)}</span> : <Shown bytes={value} />}
        </td>
        <td class="number">
          <button class="quiet" onClick={() => attempt(() => edit(name, bytes))}>
            Edit…
          </button>
          <button class="quiet" onClick={() => attempt(async () => download(await read(name), name))}>
            Download
          </button>
          <button class="quiet" onClick={() => remove(name)}>
            Delete…
          </button>
        </td>
      </tr>
    );
  };
  const next = page.value?.cursor;
  return (
    <>
      <div class="spread bar">
        <input
          type="search"
          aria-label="Search fields"
          placeholder="Search fields"
          onChange={(event) => {
            setSearch(event.currentTarget.value);
            setCursors(["0"]);
          }}
        />
        <span class="pager">
          <button onClick={add}>Set a field…</button>
          <button
            class="quiet"
            aria-label="Previous page"
            disabled={cursors.length === 1}
            onClick={() => setCursors(cursors.slice(0, -1))}
          >
            ‹
          </button>
          page {cursors.length}
          <button
            class="quiet"
            aria-label="Next page"
            disabled={!next}
            onClick={() => next && setCursors([...cursors, next])}
          >
            ›
          </button>
        </span>
      </div>
      {error !== undefined && <Failure error={error} />}
      <Await data={page}>
        {({ fields }) =>
          fields.length === 0 ? (
            <Empty title={cursors.length > 1 ? "There are no more fields" : "No field matches"} />
          ) : (
            <>
              <Table heads={["Field", "Value", ""]}>{fields.slice(0, ROWS_MAX).map(row)}</Table>
              {fields.length > ROWS_MAX && <p class="aside">More fields match here; narrow the search to see them.</p>}
            </>
          )
        }
      </Await>
      {dialog}
    </>
  );
}
