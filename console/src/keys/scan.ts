// Reads all keys that match a search into a tree, page by page, by itself.
import { useEffect, useMemo, useState } from "preact/hooks";
import type { KeyPage } from "./answers";
import { get } from "../api";
import { type Bytes, bytesOf } from "../bytes";
import { asError, pause } from "../loading";
import { Tree } from "./folders";
import { parseSearch } from "./search";

const FIRST_PAGE_KEYS = 1000;
const PAGE_KEYS = 10_000;

export interface Scan {
  tree: Tree;
  /** Grows whenever the tree does. */
  pages: number;
  isComplete: boolean;
  /** Known only in a hash keyspace. */
  percent: number | undefined;
  /** The newest key; in a range keyspace it tells how far the scan is. */
  last: Bytes | undefined;
  error: Error | undefined;
  isPaused: boolean;
  /** Also goes on after an error. */
  setPaused: (isPaused: boolean) => void;
}

/** Begins again when `round` changes. */
export function useScan(keyspace: Bytes, text: string, round: number): Scan {
  const state = useMemo(() => {
    const search = parseSearch(text);
    const found: Omit<Scan, "setPaused"> = {
      tree: new Tree(search.prefix),
      pages: 0,
      isComplete: false,
      percent: undefined,
      last: undefined,
      error: undefined,
      isPaused: false,
    };
    return { search, found, cursor: "" };
  }, [keyspace, text, round]);
  const { search, found } = state;
  const [, setChanges] = useState(0);
  const changed = (): void => setChanges((changes) => changes + 1);

  useEffect(() => {
    const abort = new AbortController();
    const readPage = async (): Promise<void> => {
      const limit = found.pages === 0 ? FIRST_PAGE_KEYS : PAGE_KEYS;
      const query = {
        keyspace,
        prefix: search.prefix,
        match: search.pattern,
        values: "no",
        limit,
        cursor: state.cursor,
      };
      const page = await get<KeyPage>("/kv", { query, isLong: true });
      if (abort.signal.aborted) return;
      for (const item of page.items) found.tree.add((found.last = bytesOf(item, "key") ?? ""), item.type);
      state.cursor = page.cursor ?? "";
      found.isComplete = page.cursor === null;
      found.percent = page.progress_percent;
      found.pages++;
    };
    void (async () => {
      while (!found.isComplete && !found.isPaused && !abort.signal.aborted) {
        const began = performance.now();
        await readPage().catch((thrown: unknown) => {
          if (!abort.signal.aborted) Object.assign(found, { error: asError(thrown), isPaused: true });
        });
        changed();
        // The rest leaves the node to its clients, and the page to its user.
        await pause(Math.min(1000, (performance.now() - began) / 2), abort.signal);
      }
    })();
    return () => abort.abort();
  }, [state, found.isPaused]);

  const setPaused = (isPaused: boolean): void => {
    Object.assign(found, { isPaused, error: undefined });
    changed();
  };
  return { ...found, setPaused };
}
