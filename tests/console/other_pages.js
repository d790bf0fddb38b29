// Pages that are not the console try a node without a password. All names lead to loopback, inside the browser only.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { ask, nodes, sees, withPage } from "./browser.js";

const port = nodes[0].http;
const pages = createServer((_, response) => response.end("<!doctype html><title>other</title>"));
await new Promise((listening) => pages.listen(0, "127.0.0.1", listening));
await ask("PUT", "/kv/secret", "42");

// Returns what the page could read.
async function tryNode(node) {
  const read = [];
  const signal = () => window.AbortSignal.timeout(3000);
  for (const mode of ["cors", "no-cors"]) {
    for (const [method, path, body] of [
      ["GET", "/kv/secret"],
      ["GET", "/watch"],
      ["PUT", "/kv/secret", "0"],
      ["POST", "/long", "PUT /kv/secret\n0"],
      ["POST", "/cluster/keyspace/create", '{"name": "theirs"}'],
    ]) {
      for (const headers of [{}, { "X-Requested-With": "x", "Accept-Language": "" }]) {
        const response = await fetch(node + path, { method, body, mode, headers, signal: signal() }).catch(() => null);
        if (response?.ok) read.push(`${mode} ${method} ${path}`);
      }
    }
  }
  return read;
}

await withPage(
  async (page) => {
    // A browser tells less to a name than to loopback, so both are tried.
    for (const from of ["127.0.0.1", "other.test"]) {
      await page.goto(`http://${from}:${pages.address().port}/`);
      for (const to of ["127.0.0.1", "named.test"]) {
        assert.deepEqual(await page.evaluate(tryNode, `http://${to}:${port}`), [], `${from} to ${to}`);
      }
    }
    // As if the name of another page had been pointed at the node.
    await page.goto(`http://other.test:${port}/console/`);
    await sees(page, "--http-hosts");
    assert.deepEqual(await page.evaluate(tryNode, ""), []);

    assert.equal(await ask("GET", "/kv/secret"), "42");
    const { keyspaces } = JSON.parse(await ask("GET", "/cluster"));
    assert.deepEqual(
      keyspaces.map(({ name, feed }) => [name, feed]),
      [["default", undefined]],
    );

    await page.goto(`http://named.test:${port}/console#/keys?key=secret&tab=history`);
    await sees(page, "This keyspace keeps no changes");
    await sees(page, "1 key, and that is all");
  },
  ["--host-resolver-rules=MAP *.test 127.0.0.1"],
).finally(() => pages.close());
