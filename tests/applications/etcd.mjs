// Uses the package etcd3 as an application does. Usage: node etcd.mjs PORT...
import assert from "node:assert/strict";
import { once } from "node:events";
import { Etcd3 } from "etcd3";

async function usesKeysAndWatches(client) {
  const watcher = await client.watch().prefix("app/").withPreviousKV().create();
  await Promise.all([once(watcher, "put"), client.put("app/a").value("1")]);
  const changed = once(watcher, "put");
  await client.if("app/a", "Value", "==", "1").then(client.put("app/a").value("2")).commit();
  const [now, before] = await changed;
  assert.deepEqual([String(now.value), String(before.value)], ["2", "1"]);
  await watcher.cancel();

  const lease = client.lease(2);
  await lease.put("app/b").value("leased");
  await once(lease, "keepaliveSucceeded");
  assert.deepEqual(await client.namespace("app/").getAll().strings(), { a: "2", b: "leased" });
  await lease.revoke();
  assert.equal(await client.getAll().prefix("app/").count(), 1);
}

async function countsInTransactions(clients) {
  const add = (client) =>
    client.stm({ retries: 100 }).transact(async (txn) => txn.put("count").value((await txn.get("count").number()) + 1));
  await Promise.all(clients.flatMap((client) => [add(client), add(client), add(client)]));
  assert.equal(await clients[0].get("count").number(), 3 * clients.length);
}

async function locksAndElects([one, other]) {
  await one.lock("job").do(() => assert.rejects(other.lock("job").acquire()));
  const first = one.election("boss").campaign("one");
  await first.wait();
  const second = other.election("boss").campaign("other");
  assert.equal(await other.election("boss").leader(), "one");
  // wait() misses an election that is already over, and the other node may learn of the resignation first.
  await Promise.all([second.wait(), first.resign()]);
  assert.equal(await one.election("boss").leader(), "other");
  await second.resign();
}

async function main() {
  const clients = process.argv.slice(2).map((port) => new Etcd3({ hosts: `127.0.0.1:${port}` }));
  await usesKeysAndWatches(clients[0]);
  await countsInTransactions(clients);
  await locksAndElects(clients);
}

main().then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
