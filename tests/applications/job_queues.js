// Usage: node job_queues.js bullmq produce|work. See "Job queues" in README.md.
/* global require */
const {appendFile} = require('node:fs/promises');
const {createInterface} = require('node:readline');
const {Queue, Worker} = require('bullmq');

const url = new URL(process.env.REDIS_URL);
const connection = {host: url.hostname, port: Number(url.port), db: Number(url.pathname.slice(1))};

// Plain, delayed and prioritized jobs take different ways through BullMQ's keys.
async function produce() {
  const queue = new Queue('jobs', {connection});
  const options = [{}, {delay: 20}, {priority: 1}];
  for await (const line of createInterface({input: process.stdin})) {
    await queue.add('finish', {number: Number(line)}, options[Number(line) % options.length]);
  }
  await queue.close();
}

function work() {
  const finish = (job) => appendFile(process.env.FINISHED_JOBS, `${job.data.number}\n`);
  new Worker('jobs', finish, {connection}).on('error', console.error);
}

(process.argv[3] === 'produce' ? produce : work)();
