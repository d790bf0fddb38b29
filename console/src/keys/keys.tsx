// The search and the tree, beside the chosen key.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Keyspace } from "../answers";
import { hasStatus } from "../api";
import { type Bytes, fromText, toText, unescaped } from "../bytes";
import { count } from "../format";
import { Shown } from "../parts/basics";
import { useDialog } from "../parts/dialog";
import { Empty, Failure, Loading } from "../parts/states";
import { type Route, changedAddress, go } from "../route";
import { Editor } from "./editor";
import { Key } from "./key";
import { type Scan, useScan } from "./scan";
import { change } from "./store";
import { KeyTree } from "./tree";

export interface KeysProps {
  query: Route["query"];
  /** Undefined: the user may not see them, and types the name. */
  keyspaces: Keyspace[] | undefined;
}

export function KeyspaceChoice({ query, keyspaces }: KeysProps): VNode {
  const present = toText(query.keyspace ?? "default");
  const choose = (event: { currentTarget: { value: string } }): void =>
    go({ keyspace: fromText(event.currentTarget.value), key: undefined });
  if (keyspaces === undefined)
    return <input class="keyspace" aria-label="Keyspace" key={present} defaultValue={present} onChange={choose} />;
  return (
    <select class="keyspace" aria-label="Keyspace" value={present} onChange={choose}>
      {[...new Set([...keyspaces.map((keyspace) => keyspace.name), present])].map((name) => (
        <option>{name}</option>
      ))}
    </select>
  );
}

function Progress({ scan, restart }: { scan: Scan; restart: () => void }): VNode {
  const keys = count(scan.tree.root.count, "key");
  if (scan.isComplete) {
    return (
      <div class="spread aside scan">
        <span role="status">{keys}, and that is all</span>
        <button class="quiet" onClick={restart}>
          Scan again
        </button>
      </div>
    );
  }
  return (
    <div class="aside scan">
      <div class="spread">
        <span>
          {keys} so far
          {scan.percent !== undefined && `, ${String(scan.percent)}% scanned`}
          {scan.percent === undefined && scan.last !== undefined && (
            <>
              , up to <Shown bytes={scan.last.slice(0, 20)} />
            </>
          )}
        </span>
        <button class="quiet" onClick={() => scan.setPaused(!scan.isPaused)}>
          {scan.isPaused ? "Go on" : "Pause"}
        </button>
      </div>
      {scan.percent === undefined ? !scan.isPaused && <progress /> : <progress max={100} value={scan.percent} />}
    </div>
  );
}

export function Keys({ query, keyspaces }: KeysProps): VNode {
  const keyspace = query.keyspace ?? "default";
  const search = toText(query.search ?? "");
  const [round, setRound] = useState(0);
  const scan = useScan(keyspace, search, round);
  const [dialog, open] = useDialog();
  const restart = (): void => setRound((before) => before + 1);
  const submit = (event: Event): void => {
    event.preventDefault();
    const text = new FormData(event.currentTarget as HTMLFormElement).get("search") as string;
    if (text === search) restart();
    else go({ search: text === "" ? undefined : fromText(text) });
  };
  const create = async (body: BlobPart, key: Bytes): Promise<void> => {
    await change("PUT", "/kv/", { keyspace, key }, undefined, { body });
    if (scan.isComplete && scan.pages === 1) restart();
    go({ key, tab: undefined, offset: undefined, as: undefined });
  };
  const isEmpty = scan.tree.root.count === 0;
  return (
    <div class="keys">
      <section class="card finder" aria-label="Search">
        <div class="spread">
          <KeyspaceChoice query={query} keyspaces={keyspaces} />
          <button
            onClick={() =>
              open((close) => <Editor title="New key" nameLabel="Key" value="" save={create} close={close} />)
            }
          >
            New key…
          </button>
        </div>
        <form role="search" onSubmit={submit}>
          <input
            key={search}
            name="search"
            type="search"
            aria-label="Search keys"
            placeholder="Search: a text, or user:*"
            defaultValue={search}
          />
        </form>
        {scan.error === undefined ? (
          <Progress scan={scan} restart={restart} />
        ) : (
          <Failure error={scan.error} retry={() => scan.setPaused(false)} />
        )}
        {hasStatus(scan.error, 403) && (
          <p class="aside">
            Search for a prefix that you may read, such as <code>shop:*</code>
            {search !== "" && (
              <>
                , or <a href={changedAddress({ key: unescaped(search) })}>open this as a key</a>
              </>
            )}
            .
          </p>
        )}
        {scan.tree.root.prefix !== "" && !isEmpty && (
          <p class="aside">
            In <Shown bytes={scan.tree.root.prefix} most={60} /> ·{" "}
            <a href={changedAddress({ search: undefined })}>all keys</a>
          </p>
        )}
        {!isEmpty && <KeyTree key={`${keyspace} ${search}`} scan={scan} chosen={query.key} />}
        {isEmpty && scan.isComplete && <Empty title={search === "" ? "This keyspace has no keys" : "No key matches"} />}
        {isEmpty && !scan.isComplete && !scan.isPaused && <Loading />}
      </section>
      {query.key === undefined ? (
        <section class="card key">
          <Empty title="Choose a key">
            <p>You see its value and its history here, and can change it.</p>
          </Empty>
        </section>
      ) : (
        <Key key={JSON.stringify([keyspace, query.key])} place={{ keyspace, key: query.key }} query={query} />
      )}
      {dialog}
    </div>
  );
}
