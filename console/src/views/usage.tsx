// Who uses how much: the quotas of keyspaces, and the largest and the busiest keys.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { BusyKeyList, QuotaList, QuotaUse } from "../answers";
import { get, post } from "../api";
import { type Bytes, bytesOf, fromText, unescaped } from "../bytes";
import { commandLine, count, parseAmount, size } from "../format";
import type { KeyPage } from "../keys/answers";
import { type KeysProps, KeyspaceChoice } from "../keys/keys";
import { useLoaded } from "../loading";
import { Badge, Card, Shown, Table } from "../parts/basics";
import { useDialog } from "../parts/dialog";
import { Form } from "../parts/form";
import { Await, Empty, MissingNodes } from "../parts/states";
import { address } from "../route";

const EVERY_MS = 2000;
const KEYS_SHOWN = 15;
const LIMITS = ["bytes", "keys", "rate"] as const;

function Share({ used, most, shown }: { used: number; most: number; shown: (amount: number) => string }): VNode {
  return (
    <td>
      {shown(used)} {most !== 0 && <span class="aside">of {shown(most)}</span>}
      {most !== 0 && <progress max={most} value={used} />}
    </td>
  );
}

function Quotas({ keyspaces }: KeysProps): VNode {
  const list = useLoaded((signal) => get<QuotaList>("/cluster/quotas", { signal }), [], EVERY_MS);
  const [dialog, open] = useDialog();
  const free = (keyspaces ?? [])
    .map(({ name }) => name)
    .filter((name) => !list.value?.quotas.some((use) => use.keyspace === name));
  const save = async (keyspace: string, ...texts: string[]): Promise<void> => {
    const [bytes, keys, rate] = texts.map(parseAmount);
    await post("/cluster/quota/set", { keyspace, bytes, keys, rate });
    list.reload();
  };
  const command = (keyspace: string, ...texts: string[]): string =>
    commandLine(
      "fluxctl",
      "quota",
      "set",
      keyspace,
      ...LIMITS.flatMap((name, at) => [`--${name}`, texts[at]?.replace(/[ ,]/g, "") || 0]),
    );
  const edit = (use?: QuotaUse): void => {
    const labels = { bytes: "Bytes", keys: "Keys", rate: "Requests a second" };
    const limits = LIMITS.map((name) => ({
      label: labels[name],
      value: String(use?.[`${name}_max`] || ""),
      hint: "no limit",
    }));
    const inputs = [{ label: "Keyspace", choices: use === undefined ? free : [use.keyspace] }, ...limits];
    open((close) => (
      <Form title="Set a quota" inputs={inputs} run={save} command={command} close={close}>
        <p>Beyond its bytes or keys, a keyspace with an eviction policy gives up keys. Any other one refuses growth.</p>
      </Form>
    ));
  };
  const row = (use: QuotaUse): VNode => (
    <tr>
      <th>{use.keyspace}</th>
      <Share used={use.bytes} most={use.bytes_max} shown={size} />
      <Share used={use.keys} most={use.keys_max} shown={count} />
      <Share used={use.rate} most={use.rate_max} shown={count} />
      <td>
        {!use.full ? (
          <Badge tone="good">has room</Badge>
        ) : use.evicts ? (
          <Badge tone="notice">evicts</Badge>
        ) : (
          <Badge tone="critical">refuses growth</Badge>
        )}{" "}
        {!use.complete && <span class="aside">some groups have not reported</span>}
      </td>
      <td class="number">
        <button class="quiet" onClick={() => edit(use)}>
          Edit…
        </button>
      </td>
    </tr>
  );
  return (
    <Card title="Quotas" tools={free.length > 0 && <button onClick={() => edit()}>New quota…</button>}>
      <Await data={list}>
        {({ quotas }) =>
          quotas.length === 0 ? (
            <Empty title="No keyspace has a quota" />
          ) : (
            <Table heads={["Keyspace", "Bytes", "Keys", "Requests a second", "State", ""]}>{quotas.map(row)}</Table>
          )
        }
      </Await>
      {dialog}
    </Card>
  );
}

function KeyCell({ keyspace, name }: { keyspace: Bytes; name: Bytes }): VNode {
  return (
    <td class="wraps wide">
      <a href={address("keys", { keyspace, key: name })}>
        <Shown bytes={name} most={60} />
      </a>
    </td>
  );
}

/** The largest items of all pages so far. */
type Survey = KeyPage & { seen: number };

async function surveyPage(keyspace: Bytes, signal: AbortSignal, before: Survey | undefined): Promise<Survey> {
  if (before?.cursor === null) return before;
  const page = await get<KeyPage>("/kv", {
    query: { keyspace, values: "sizes", limit: 1000, cursor: before?.cursor },
    isLong: true,
    signal,
  });
  const items = [...(before?.items ?? []), ...page.items]
    .sort((a, b) => (b.bytes ?? 0) - (a.bytes ?? 0))
    .slice(0, KEYS_SHOWN);
  return { ...page, items, seen: (before?.seen ?? 0) + page.items.length };
}

function Largest({ keyspace }: { keyspace: Bytes }): VNode {
  const [goesOn, setGoesOn] = useState(true);
  const survey = useLoaded<Survey>(
    (signal, before) => surveyPage(keyspace, signal, before),
    [],
    goesOn ? 50 : undefined,
  );
  const hasMore = survey.error === undefined && survey.value?.cursor !== null;
  if (goesOn !== hasMore) setGoesOn(hasMore);
  return (
    <Await data={survey}>
      {({ items, seen, cursor, progress_percent }) => (
        <>
          <p class="aside" role="status">
            Among {cursor === null ? "all" : "the first"} {count(seen, "key")}
          </p>
          {hasMore && <progress max={100} value={progress_percent} />}
          <Table heads={["Key", "Type", "#Size"]}>
            {items.map((item) => (
              <tr>
                <KeyCell keyspace={keyspace} name={bytesOf(item, "key") ?? ""} />
                <td>{item.type ?? "string"}</td>
                <td class="number">{size(item.bytes ?? 0)}</td>
              </tr>
            ))}
          </Table>
        </>
      )}
    </Await>
  );
}

function LargestKeys(props: KeysProps): VNode {
  const [round, setRound] = useState(0);
  const tools = (
    <>
      <KeyspaceChoice {...props} />
      <button onClick={() => setRound(round + 1)}>Scan</button>
    </>
  );
  return (
    <Card title="Largest keys" tools={tools}>
      {round === 0 ? (
        <Empty title="A scan reads the size of every key" />
      ) : (
        <Largest key={round} keyspace={props.query.keyspace ?? "default"} />
      )}
    </Card>
  );
}

function BusiestKeys(): VNode {
  const list = useLoaded((signal) => get<BusyKeyList>("/cluster/busy-keys", { signal }), [], EVERY_MS);
  return (
    <Card title="Busiest keys">
      <Await data={list}>
        {({ keys, missing_nodes }) => (
          <>
            <MissingNodes names={missing_nodes} />
            {keys.length === 0 ? (
              <Empty title="No key is busy">
                <p>The nodes count while this page is open.</p>
              </Empty>
            ) : (
              <Table heads={["Key", "Keyspace", "#Requests a second"]}>
                {keys.slice(0, KEYS_SHOWN).map(({ keyspace, key, requests_per_second }) => (
                  <tr>
                    <KeyCell keyspace={fromText(keyspace)} name={unescaped(key)} />
                    <td>{keyspace}</td>
                    <td class="number">{count(requests_per_second)}</td>
                  </tr>
                ))}
              </Table>
            )}
          </>
        )}
      </Await>
    </Card>
  );
}

export function Usage(props: KeysProps): VNode {
  return (
    <>
      <Quotas {...props} />
      <div class="pair even">
        <LargestKeys key={props.query.keyspace} {...props} />
        <BusiestKeys />
      </div>
    </>
  );
}
