// Prints how many jobs a second BullMQ adds and completes at the server on the given port of this machine.
/* global require, __dirname */
const { createRequire } = require('node:module');

const { Queue, Worker } = createRequire(`${__dirname}/../tests/applications/`)('bullmq');

const JOBS = 5000;
const AT_ONCE = 50;

async function main() {
  const connection = { host: '127.0.0.1', port: Number(process.argv[2]) };
  const queue = new Queue('bench', { connection, defaultJobOptions: { removeOnComplete: true } });
  const worker = new Worker('bench', async () => {}, { connection, concurrency: AT_ONCE });
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  let left = JOBS;
  const completed = new Promise((resolve) => worker.on('completed', () => --left === 0 && resolve()));
  const produce = async () => {
    for (let number = 0; number < JOBS / AT_ONCE; number++) await queue.add('job', { number });
  };
  const began = performance.now();
  await Promise.all([completed, ...Array.from({ length: AT_ONCE }, produce)]);
  console.log(JOBS / ((performance.now() - began) / 1000));
  await Promise.all([worker.close(), queue.close()]);
}

main();
