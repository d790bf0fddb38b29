// Usage: applications.js APPLICATION PORT RATE SECONDS. See applications.py, which does the same for Python's libraries.
/* global require, __dirname */
const { createRequire } = require('node:module');

const library = createRequire(`${__dirname}/../../tests/applications/`);

const USERS = 1000;
const UNDER_WAY_MAX = 5000;
const JOBS_AT_ONCE = 50;
const WARM_UP_MS = 1000;

// Does what express-session and express-rate-limit ask of their stores for a page, on the one client that a node.js
// program has.
async function site(port, isLimited) {
  const client = await library('redis').createClient({ socket: { host: '127.0.0.1', port } }).connect();
  const { RedisStore } = library('./node_modules/connect-redis/dist/connect-redis.js');
  const sessions = new RedisStore({ client });
  const limiter = new (library('rate-limit-redis').RedisStore)({ sendCommand: (...words) => client.sendCommand(words) });
  await limiter.init({ windowMs: 60_000 });
  const serve = async () => {
    const user = `user${Math.floor(Math.random() * USERS)}`;
    if (isLimited) await limiter.increment(user);
    const session = (await sessions.get(user)) ?? { cookie: { originalMaxAge: 600_000 }, views: 0 };
    await sessions.set(user, { ...session, views: session.views + 1 });
  };
  return { serve, underWayMax: UNDER_WAY_MAX };
}

async function bullmq(port) {
  const { Queue, Worker } = library('bullmq');
  const connection = { host: '127.0.0.1', port };
  const queue = new Queue('bench', { connection, defaultJobOptions: { removeOnComplete: true } });
  const worker = new Worker('bench', async () => {}, { connection, concurrency: JOBS_AT_ONCE });
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const waiting = new Map();
  worker.on('completed', (job) => waiting.get(job.data.number)?.());
  const serve = (number) => Promise.all([new Promise((done) => waiting.set(number, done)), queue.add('job', { number })]);
  return { serve, underWayMax: 2 * JOBS_AT_ONCE };
}

const APPLICATIONS = { sessions: (port) => site(port, false), limiter: (port) => site(port, true), bullmq };

async function main([name, ...numbers]) {
  const [port, rate, seconds] = numbers.map(Number);
  const { serve, underWayMax } = await APPLICATIONS[name](port);
  const from = performance.now() + WARM_UP_MS;
  const until = from + seconds * 1000;
  const underWay = new Set();
  const waits = [];
  let done = 0;
  const arrive = async (number, due) => {
    await serve(number);
    const now = performance.now();
    if (due >= from) waits.push(now - due);
    if (now >= from && now < until) done++;
  };
  for (let number = 0, due = performance.now(); due < until; due -= (Math.log1p(-Math.random()) * 1000) / rate) {
    if (due > performance.now()) await new Promise((wake) => setTimeout(wake, due - performance.now()));
    if (underWay.size >= underWayMax) continue;
    const request = arrive(number++, due).then(() => underWay.delete(request));
    underWay.add(request);
  }
  await Promise.all(underWay);
  process.stdout.write(JSON.stringify({ rate: done / seconds, waits }), () => process.exit(0));
}

main(process.argv.slice(2));
