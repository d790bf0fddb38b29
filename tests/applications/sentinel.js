// Usage: node sentinel.js ioredis|redis-5|redis PORT.... See "Sentinel" in README.md.
/* global require */
const {createInterface} = require('node:readline');
const {setTimeout: sleep} = require('node:timers/promises');

const [library, firstPort] = process.argv.slice(2);
const name = process.env.MASTER_NAME;
const password = process.env.REDIS_PASSWORD;
// These clients learn of the other sentinels from the first one.
const sentinels = [{host: '127.0.0.1', port: Number(firstPort)}];
// node-redis reports its retries with console.log.
console.log = console.error;

async function connect() {
  if (library === 'ioredis') {
    const Redis = require('ioredis');
    const options = {name, sentinels, password, sentinelPassword: password, failoverDetector: true};
    return new Redis(options).on('error', console.error);
  }
  const client = require(library).createSentinel(
      {name, sentinelRootNodes: sentinels, nodeClientOptions: {password}, sentinelClientOptions: {password}});
  await client.on('error', console.error).connect();
  return {sadd: (key, word) => client.sAdd(key, word), info: (section) => client.info(section)};
}

async function store(master, word) {
  for (;;) {
    try {
      await master.sadd(library, word);
      return /tcp_port:(\d+)/.exec(await master.info('server'))[1];
    } catch (error) {
      console.error(error);
      await sleep(50);
    }
  }
}

connect().then(async (master) => {
  for await (const word of createInterface({input: process.stdin})) {
    process.stdout.write(`${await store(master, word)}\n`);
  }
});
