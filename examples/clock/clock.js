// A gRPC service in node.js that the gateway can find and call: node clock.js [--listen HOST:PORT] [--etcd HOST:PORT]
const { parseArgs } = require('node:util');
const grpc = require('@grpc/grpc-js');
const { loadSync } = require('@grpc/proto-loader');
const { ReflectionService } = require('@grpc/reflection');

const { listen, etcd } = parseArgs({
  options: { listen: { type: 'string', default: '127.0.0.1:50052' }, etcd: { type: 'string' } },
}).values;
const key = btoa(`/services/clock/${listen}`);

function time() {
  const millis = Date.now();
  const local = { UTC: new Date(millis).toISOString().slice(11, 19) };
  return { time: { seconds: Math.floor(millis / 1000), nanos: (millis % 1000) * 1e6 }, millis, local };
}

function tick(call) {
  let left = call.request.count || Infinity;
  const timer = setInterval(() => {
    if (left-- <= 0) call.end();
    else if (!call.writableNeedDrain) call.write(time());
  }, 100);
  call.on('close', () => clearInterval(timer));
}

// Calls etcd's JSON API. Returns {} if that fails, or if there is no etcd.
async function callEtcd(path, request) {
  if (!etcd) return {};
  try {
    const options = { method: 'POST', body: JSON.stringify(request), signal: AbortSignal.timeout(2000) };
    return await (await fetch(`http://${etcd}/v3/${path}`, options)).json();
  } catch (error) {
    console.error(`etcd: ${error.message}`);
    return {};
  }
}

// Puts the key under a new lease, which also repairs a lost lease or key.
async function register() {
  const { ID: lease } = await callEtcd('lease/grant', { TTL: 10 });
  if (lease) await callEtcd('kv/put', { key, value: btoa(listen), lease });
}

const definitions = loadSync(`${__dirname}/clock.proto`);
const server = new grpc.Server();
server.addService(definitions['example.Clock'], { Now: (_, answer) => answer(null, time()), Tick: tick });
new ReflectionService(definitions).addToServer(server);
server.bindAsync(listen, grpc.ServerCredentials.createInsecure(), (error) => {
  if (error) throw error;
  register();
  const timer = setInterval(register, 3000);
  const stop = async () => {
    clearInterval(timer);
    await callEtcd('kv/deleterange', { key });
    server.tryShutdown(() => process.exit());
    setTimeout(() => process.exit(), 5000);
  };
  process.once('SIGTERM', stop).once('SIGINT', stop);
});
