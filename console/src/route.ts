// Every view has an address such as #/keys?key=user:1. A fragment is not sent, so no log of a proxy has the keys.
import { useEffect, useState } from "preact/hooks";
import { type Query, queryText } from "./api";
import { type Bytes, percentDecoded } from "./bytes";

export interface Route {
  view: string;
  query: Partial<Record<string, Bytes>>;
}

function currentRoute(): Route {
  const [, view = "", query = ""] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  const pairs = query.split("&").map((pair): [string, Bytes] => {
    const [, name = "", value = ""] = /^([^=]*)=?(.*)$/.exec(pair) ?? [];
    return [name, percentDecoded(value)];
  });
  return { view, query: Object.fromEntries(pairs.filter(([name]) => name !== "")) };
}

export function useRoute(): Route {
  const [route, setRoute] = useState(currentRoute);
  useEffect(() => {
    const update = (): void => setRoute(currentRoute());
    addEventListener("hashchange", update);
    update();
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}

export const address = (view: string, query: Query = {}): string => `#/${view}${queryText(query)}`;

/** The address of the present view with other parameters. Undefined removes one. */
export function changedAddress(changes: Query): string {
  const { view, query } = currentRoute();
  return address(view, { ...query, ...changes });
}

export function go(changes: Query): void {
  location.hash = changedAddress(changes);
}

/** A whole number from an address, which anybody may have typed. */
export const numberIn = (text: string | undefined): number => (/^\d{1,12}$/.test(text ?? "") ? Number(text) : 0);
