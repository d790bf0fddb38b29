// Searches a secondary index, a page at a time.
import type { VNode } from "preact";
import type { IndexDefinition, Match, SearchPage } from "./answers";
import { get } from "../api";
import { type Bytes, bytesOf, fromText, toText } from "../bytes";
import { count } from "../format";
import { useLoaded } from "../loading";
import { Card, Command, Shown, Table } from "../parts/basics";
import { Await, Empty } from "../parts/states";
import { type Route, address, changedAddress, go } from "../route";
import { type KeysProps, KeyspaceChoice } from "./keys";

const PAGE_SIZE = 50;
const FIELDS_SHOWN = 8;

function MatchRow({ match, keyspace }: { match: Match; keyspace: Bytes }): VNode {
  const key = bytesOf(match, "key") ?? "";
  const fields = match.fields.slice(0, FIELDS_SHOWN).map((field) => {
    const [name, value] = [bytesOf(field, "name") ?? "", bytesOf(field, "value") ?? ""];
    return name === "$" ? value : `${name}=${value.slice(0, 40)}`;
  });
  return (
    <tr>
      <td>
        <a href={address("keys", { keyspace, key })}>
          <Shown bytes={key} most={60} />
        </a>
      </td>
      <td class="wide">
        <Shown bytes={fields.join(", ")} />
        {match.fields.length > FIELDS_SHOWN && <span class="aside">… {count(match.fields.length, "field")}</span>}
      </td>
    </tr>
  );
}

function Matches({
  index,
  keyspace,
  query,
}: {
  index: IndexDefinition;
  keyspace: Bytes;
  query: Route["query"];
}): VNode {
  const asked = { keyspace, query: query.query, sort: query.sort, descending: query.descending, cursor: query.cursor };
  const page = useLoaded(
    (signal) =>
      get<SearchPage>("/search/", { key: fromText(index.name), query: { ...asked, limit: PAGE_SIZE }, signal }),
    [index.name, asked],
  );
  const submit = (event: Event): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const field = (name: string): Bytes | undefined => fromText((form.get(name) as string | null) ?? "") || undefined;
    go({ query: field("query"), sort: field("sort"), descending: field("descending"), cursor: undefined });
    page.reload();
  };
  const example = index.fields.slice(0, 3).map((field) => {
    return `@${field.name.replace(/\W/g, "\\$&")}:${field.kind === "tag" ? "{a | b}" : "[1 +inf]"}`;
  });
  return (
    <>
      <form role="search" class="query" key={JSON.stringify(asked)} onSubmit={submit}>
        <input
          name="query"
          type="search"
          aria-label="Query"
          placeholder={example.join(" ")}
          defaultValue={toText(query.query ?? "")}
        />
        <select name="sort" aria-label="Order">
          <option value="">By key</option>
          {index.fields.map(({ name }) => (
            <option value={name} selected={fromText(name) === query.sort}>
              By {name}
            </option>
          ))}
        </select>
        <label>
          <input name="descending" type="checkbox" value="true" defaultChecked={query.descending === "true"} />{" "}
          descending
        </label>
        <button>Search</button>
      </form>
      <Await data={page}>
        {({ total, matches, cursor }) => (
          <>
            {total === 0 && <Empty title="No key matches" />}
            {matches.length > 0 && (
              <Table heads={["Key", "Value"]}>
                {matches.map((match) => (
                  <MatchRow match={match} keyspace={keyspace} />
                ))}
              </Table>
            )}
            <p class="spread aside">
              <span role="status">{count(total, "key")} in all</span>
              {query.cursor !== undefined && <a href={changedAddress({ cursor: undefined })}>First page</a>}
              {cursor !== undefined && <a href={changedAddress({ cursor })}>Next page</a>}
            </p>
          </>
        )}
      </Await>
    </>
  );
}

export function Search({ query, keyspaces }: KeysProps): VNode {
  const keyspace = query.keyspace ?? "default";
  const list = useLoaded(
    (signal) => get<{ indexes: IndexDefinition[] }>("/indexes", { query: { keyspace }, signal }),
    [keyspace],
  );
  const indexes = list.value?.indexes ?? [];
  const index = indexes.find(({ name }) => fromText(name) === query.index) ?? indexes[0];
  const choose = (event: { currentTarget: { value: string } }): void => {
    location.hash = address("search", { keyspace, index: fromText(event.currentTarget.value) });
  };
  const tools = (
    <>
      <KeyspaceChoice query={query} keyspaces={keyspaces} />
      {index !== undefined && (
        <select aria-label="Index" value={index.name} onChange={choose}>
          {indexes.map(({ name }) => (
            <option value={name}>{name}</option>
          ))}
        </select>
      )}
    </>
  );
  return (
    <Card title="Search" tools={tools}>
      <Await data={list}>
        {() =>
          index === undefined ? (
            <Empty title="This keyspace has no index that you may search">
              <Command text="fluxctl index create people city:tag age:numeric --prefix person:" />
            </Empty>
          ) : (
            <Matches index={index} keyspace={keyspace} query={query} />
          )
        }
      </Await>
    </Card>
  );
}
