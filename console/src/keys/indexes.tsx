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

const EXAMPLES: Record<IndexDefinition["fields"][number]["kind"], string> = {
  tag: "{a | b}",
  numeric: "[1 +inf]",
  text: "(some words)",
  geo: "[10.7 59.9 5 km]",
  vector: "[VECTOR_RANGE 0.5 $vector]",
};

function MatchRow({ match, keyspace, hasScore }: { match: Match; keyspace: Bytes; hasScore: boolean }): VNode {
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
      {hasScore && <td>{match.score?.toPrecision(3)}</td>}
      <td class="wide">
        <Shown bytes={fields.join(", ")} />
        {match.fields.length > FIELDS_SHOWN && <span class="aside">… {count(match.fields.length, "field")}</span>}
      </td>
    </tr>
  );
}

function MatchTable({ matches, keyspace }: { matches: Match[]; keyspace: Bytes }): VNode {
  const hasScore = matches.some(({ score }) => score !== undefined);
  return (
    <Table heads={hasScore ? ["Key", "Score", "Value"] : ["Key", "Value"]}>
      {matches.map((match) => (
        <MatchRow match={match} keyspace={keyspace} hasScore={hasScore} />
      ))}
    </Table>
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
  const { sort, descending, vector } = query;
  const asked = { keyspace, query: query.query, sort, descending, cursor: query.cursor, vector };
  const has = (...kinds: string[]): boolean => index.fields.some(({ kind }) => kinds.includes(kind));
  const page = useLoaded(
    (signal) =>
      get<SearchPage>("/search/", { key: fromText(index.name), query: { ...asked, limit: PAGE_SIZE }, signal }),
    [index.name, asked],
  );
  const submit = (event: Event): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const field = (name: string): Bytes | undefined => fromText((form.get(name) as string | null) ?? "") || undefined;
    go({
      query: field("query"),
      vector: field("vector"),
      sort: field("sort"),
      descending: field("descending"),
      cursor: undefined,
    });
    page.reload();
  };
  const example = index.fields.slice(0, 3).map((field) => {
    return `@${field.name.replace(/\W/g, "\\$&")}:${EXAMPLES[field.kind]}`;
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
        {has("vector") && (
          <input
            name="vector"
            aria-label="Vector"
            placeholder="$vector: [0.5, 1]"
            defaultValue={toText(vector ?? "")}
          />
        )}
        <select name="sort" aria-label="Order">
          <option value="">{has("text", "vector") ? "Best first" : "By key"}</option>
          {index.fields
            .filter(({ kind }) => kind !== "vector" && kind !== "geo")
            .map(({ name }) => (
              <option value={name} selected={fromText(name) === sort}>
                By {name}
              </option>
            ))}
        </select>
        <label>
          <input name="descending" type="checkbox" value="true" defaultChecked={descending === "true"} /> descending
        </label>
        <button>Search</button>
      </form>
      <Await data={page}>
        {({ total, matches, cursor }) => (
          <>
            {total === 0 && <Empty title="No key matches" />}
            {matches.length > 0 && <MatchTable matches={matches} keyspace={keyspace} />}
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
