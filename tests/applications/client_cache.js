// Usage: node client_cache.js PORT PORT. Reads through the client-side cache of node-redis at the first port while
// another client writes at the second, and prints a line for each version of the library.
/* global require */
const assert = require('node:assert/strict');
const {setTimeout: sleep} = require('node:timers/promises');

const [readerUrl, writerUrl] = process.argv.slice(2).map((port) => `redis://127.0.0.1:${port}`);

async function eventually(read, expected) {
  const deadline = Date.now() + 10000;
  while (await read() !== expected) {
    assert.ok(Date.now() < deadline, `the cache never showed ${expected}`);
    await sleep(2);
  }
}

async function check(library) {
  const {BasicClientSideCache, createClient} = require(library);
  const writer = await createClient({url: writerUrl}).connect();
  await writer.set('color', 'red');
  const cache = new BasicClientSideCache({recordStats: true});
  const reader = await createClient({url: readerUrl, RESP: 3, clientSideCache: cache}).connect();
  for (let i = 0; i < 100; ++i) assert.equal(await reader.get('color'), 'red');
  assert.equal(cache.stats().hitCount, 99);

  await writer.set('color', 'green');
  await eventually(() => reader.get('color'), 'green');
  for (let i = 0; i < 100; ++i) {
    await reader.set('color', `own ${i}`);
    assert.equal(await reader.get('color'), `own ${i}`);
  }
  await writer.flushDb();
  await eventually(() => reader.get('color'), null);
  await Promise.all([reader.close(), writer.close()]);
  console.log(`ok ${library}`);
}

check('redis-5').then(() => check('redis'));
