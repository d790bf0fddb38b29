// One key: its value or its history, and what can be done with it.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { count, duration, size } from "../format";
import { asError, useLoaded } from "../loading";
import { Badge, Choices, Shown } from "../parts/basics";
import { Dialog, useDialog } from "../parts/dialog";
import { Await, Empty, Failure } from "../parts/states";
import { type Route, changedAddress, numberIn } from "../route";
import { Editor, ExpiryEditor } from "./editor";
import { Elements } from "./elements";
import { Fields } from "./fields";
import { History } from "./history";
import { BLOCK_BYTES, type Found, type Place, ask, change, download, find } from "./store";
import { Value } from "./value";

function Expiry({ at }: { at: number | undefined }): VNode {
  const [, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTicks((ticks) => ticks + 1), 1000);
    return () => clearInterval(timer);
  }, []);
  const left = at === undefined ? undefined : Math.ceil((at - Date.now()) / 1000) * 1000;
  return <>{left === undefined ? "never expires" : left > 0 ? `expires in ${duration(left)}` : "has expired"}</>;
}

interface ActionsProps {
  place: Place;
  found: Found;
  changed: () => void;
  failed: (error: Error) => void;
}

function Actions({ place, found: { tag, string }, changed, failed }: ActionsProps): VNode {
  const [dialog, open] = useDialog();
  const edit = (close: () => void): VNode => (
    <Editor
      title={string === undefined ? "Create the key" : "Edit the value"}
      value={string === undefined ? "" : string.size > BLOCK_BYTES ? undefined : string.block}
      save={(body) => change("PUT", "/kv/", place, tag, { query: { ttl: "keep" }, body }).then(changed)}
      close={close}
    />
  );
  const expire = (close: () => void): VNode => (
    <ExpiryEditor
      save={(ttl) =>
        change(ttl === null ? "DELETE" : "PUT", "/ttl/", place, tag, { query: { ttl: ttl ?? undefined } }).then(changed)
      }
      close={close}
    />
  );
  const remove = (close: () => void): VNode => (
    <Dialog
      title="Delete the key"
      verb="Delete"
      isDangerous
      run={() => change("DELETE", "/kv/", place, tag).then(changed)}
      close={close}
    >
      <Shown bytes={place.key} />
    </Dialog>
  );
  const save = (): void => {
    ask("GET", "/kv/", place)
      .then((response) => download(response, place.key))
      .catch((thrown: unknown) => failed(asError(thrown)));
  };
  return (
    <div class="tools">
      <button onClick={changed}>Reload</button>
      {tag === undefined && <button onClick={() => open(edit)}>Create…</button>}
      {string !== undefined && <button onClick={() => open(edit)}>Edit…</button>}
      {string !== undefined && <button onClick={save}>Download</button>}
      {tag !== undefined && <button onClick={() => open(expire)}>Expiry…</button>}
      {tag !== undefined && <button onClick={() => open(remove)}>Delete…</button>}
      {dialog}
    </div>
  );
}

export function Key({ place, query }: { place: Place; query: Route["query"] }): VNode {
  const offset = numberIn(query.offset);
  const start = offset - (offset % BLOCK_BYTES);
  const data = useLoaded((signal) => find(place, start, signal), [place, start]);
  const [error, setError] = useState<Error>();
  const tab = query.tab === "history" ? "History" : "Value";
  const tabs: [string, string][] = [
    ["Value", changedAddress({ tab: undefined })],
    ["History", changedAddress({ tab: "history" })],
  ];
  const content = ({ tag, string, otherType }: Found): VNode => {
    const collection = tag !== undefined && string === undefined ? (otherType ?? "hash") : undefined;
    if (tab === "History") return <History place={place} tag={tag} collection={collection} changed={data.reload} />;
    if (string !== undefined) return <Value string={string} offset={offset} as={query.as} />;
    if (tag !== undefined && otherType !== undefined)
      return <Elements place={place} tag={tag} type={otherType} changed={data.reload} />;
    if (tag !== undefined) return <Fields place={place} tag={tag} changed={data.reload} />;
    return (
      <Empty title="There is no such key">
        <p>If it was deleted or has expired, its history may have its value.</p>
      </Empty>
    );
  };
  return (
    <section class="card key" aria-label="Key">
      <h2>
        <Shown bytes={place.key} most={400} />
      </h2>
      <Await data={data}>
        {(found) => (
          <>
            {found.tag !== undefined && (
              <p class="aside facts">
                <Badge>{found.string ? "string" : (found.otherType ?? "hash")}</Badge>{" "}
                {found.string && `${size(found.string.size)} · `}
                {found.fields !== undefined && `${count(found.fields, "field")} · `}
                <Expiry at={found.expiresAt} /> · version {found.tag.replaceAll('"', "")}
              </p>
            )}
            <div class="spread tabs">
              <Choices label="Parts of the key" present={tab} all={tabs} />
              <Actions place={place} found={found} changed={data.reload} failed={setError} />
            </div>
            {error !== undefined && <Failure error={error} />}
            {content(found)}
          </>
        )}
      </Await>
    </section>
  );
}
