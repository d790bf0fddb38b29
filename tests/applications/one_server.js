// Usage: node one_server.js PORT. Counts what all connections of one application have, and prints the counts.
/* global require */
const http = require('http');
const {createAdapter} = require('@socket.io/redis-adapter');
const {Queue, Worker} = require('bullmq');
const Redis = require('ioredis');
const {Server} = require('socket.io');
const {io: connect} = require('socket.io-client');

const connection = {host: '127.0.0.1', port: Number(process.argv[2]), maxRetriesPerRequest: null};

async function socketServer() {
  const listener = http.createServer();
  const [publisher, subscriber] = [new Redis(connection), new Redis(connection)];
  const server = new Server(listener, {adapter: createAdapter(publisher, subscriber)});
  await subscriber.ping();
  await new Promise((resolve) => listener.listen(0, '127.0.0.1', resolve));
  const client = connect(`http://127.0.0.1:${listener.address().port}`);
  await new Promise((resolve) => client.on('connect', resolve));
  return server;
}

async function main() {
  const servers = [];
  for (let i = 0; i < 4; ++i) servers.push(await socketServer());
  const sockets = [];
  for (const server of servers) sockets.push((await server.fetchSockets()).length);
  const workers = Array.from({length: 6}, () => new Worker('mail', async () => {}, {connection}));
  await Promise.all(workers.map((worker) => worker.waitUntilReady()));
  const queue = new Queue('mail', {connection});
  // A worker names its connection after it is ready.
  let found = [];
  for (let i = 0; i < 100 && found.length < workers.length; ++i) {
    await new Promise((resolve) => setTimeout(resolve, 100));
    found = await queue.getWorkers();
  }
  console.log(JSON.stringify({sockets, workers: found.length}));
  process.exit(0);
}

main();
