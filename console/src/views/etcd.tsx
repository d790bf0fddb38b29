// The stores for etcd's clients: their sizes and watchers, and the keys and leases of one. Values stay out, because
// they are for etcd's users, who are not those of the console.
import type { VNode } from "preact";
import type { EtcdContents, EtcdStore, EtcdStoreList } from "../answers";
import { get } from "../api";
import { unescaped } from "../bytes";
import { count, duration, size } from "../format";
import { useLoaded } from "../loading";
import { Badge, Card, Shown, Table } from "../parts/basics";
import { Await, Empty, MissingNodes } from "../parts/states";
import { type Route, address, changedAddress, go } from "../route";

const EVERY_MS = 2000;

export const isStore = (keyspace: string): boolean => keyspace.startsWith("etcd:");

function StoreRow({ store }: { store: EtcdStore }): VNode {
  return (
    <tr>
      <th>
        <a href={address("etcd", { store: store.keyspace })}>{store.keyspace}</a>
      </th>
      <td class="number">{store.revision}</td>
      <td class="number">{store.compacted}</td>
      <td class="number">{count(store.keys)}</td>
      <td class="number">{count(store.leases)}</td>
      <td class="number">{size(store.bytes)}</td>
      <td>
        {store.problem !== "" ? (
          <Badge tone="critical">{store.problem}</Badge>
        ) : store.importing ? (
          <Badge tone="notice">importing</Badge>
        ) : (
          <Badge tone="good">open</Badge>
        )}
      </td>
    </tr>
  );
}

function Clients({ store }: { store: EtcdStore }): VNode {
  return (
    <Card title="Watchers">
      {store.doors.length === 0 ? (
        <Empty title="No node that answers serves this store" />
      ) : (
        <Table heads={["Node", "#Connections", "#Watchers"]}>
          {store.doors.map((door) => (
            <tr>
              <th>{door.node}</th>
              <td class="number">{count(door.connections)}</td>
              <td class="number">{count(door.watchers)}</td>
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}

function Leases({ store, contents }: { store: EtcdStore; contents: EtcdContents }): VNode {
  const { leases } = contents;
  return (
    <Card title={leases.length < store.leases ? `The first ${count(leases.length, "lease")}` : "Leases"}>
      {leases.length === 0 ? (
        <Empty title="The store has no lease" />
      ) : (
        <Table heads={["Lease", "#Granted", "#Left"]}>
          {leases.map((lease) => (
            <tr>
              <th>{lease.id}</th>
              <td class="number">{duration(lease.seconds * 1000)}</td>
              <td class="number">{duration(lease.seconds_left * 1000)}</td>
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}

function StoreKeys({ prefix, contents }: { prefix: string; contents: EtcdContents }): VNode {
  const tools = (
    <input
      type="search"
      aria-label="Prefix"
      placeholder="Prefix"
      defaultValue={prefix}
      onChange={(event) => go({ prefix: event.currentTarget.value, from: undefined })}
    />
  );
  return (
    <Card title="Keys" tools={tools}>
      {contents.keys.length === 0 ? (
        <Empty title="There is no such key" />
      ) : (
        <Table heads={["Key", "#Revision", "#Version", "#Size", "Lease"]}>
          {contents.keys.map((key) => (
            <tr>
              <td class="wraps wide">
                <Shown bytes={unescaped(key.key)} most={120} />
              </td>
              <td class="number">{key.revision}</td>
              <td class="number">{count(key.version)}</td>
              <td class="number">{size(key.bytes)}</td>
              <td>{key.lease}</td>
            </tr>
          ))}
        </Table>
      )}
      {contents.next !== "" && (
        <p>
          <a href={changedAddress({ from: contents.next })}>Next keys</a>
        </p>
      )}
    </Card>
  );
}

function Contents({ store, query }: { store: EtcdStore; query: Route["query"] }): VNode {
  const asked = { store: store.keyspace, prefix: query.prefix, from: query.from };
  const contents = useLoaded(
    (signal) => get<EtcdContents>("/cluster/etcd/contents", { query: asked, signal }),
    [asked],
    EVERY_MS,
  );
  return (
    <Await data={contents}>
      {(value) => (
        <>
          <div class="pair even">
            <Clients store={store} />
            <Leases store={store} contents={value} />
          </div>
          <StoreKeys prefix={query.prefix ?? ""} contents={value} />
        </>
      )}
    </Await>
  );
}

export function Etcd({ query }: { query: Route["query"] }): VNode {
  const list = useLoaded((signal) => get<EtcdStoreList>("/cluster/etcd", { signal }), [], EVERY_MS);
  return (
    <Await data={list}>
      {({ stores, missing_nodes }) => {
        const chosen = stores.find((store) => store.keyspace === query.store) ?? stores[0];
        return (
          <>
            <Card title="etcd stores">
              <MissingNodes names={missing_nodes} />
              {chosen === undefined ? (
                <Empty title="No node has --listen-etcd" />
              ) : (
                <Table heads={["Keyspace", "#Revision", "#Compacted", "#Keys", "#Leases", "#Size", "State"]}>
                  {stores.map((store) => (
                    <StoreRow store={store} />
                  ))}
                </Table>
              )}
            </Card>
            {chosen !== undefined && <Contents store={chosen} query={query} />}
          </>
        );
      }}
    </Await>
  );
}
