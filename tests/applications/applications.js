// Usage: node applications.js PORT PORT PORT. Prints a line for each library.
const assert = require('node:assert/strict');
const {once} = require('node:events');
const {setTimeout: sleep} = require('node:timers/promises');
const express = require('express');
const Redis = require('ioredis');
const {createClient} = require('redis');

const ports = process.argv.slice(2).map(Number);
const urls = ports.map((port) => `redis://127.0.0.1:${port}`);
const ioredis = () => urls.map((url) => new Redis(url));
const nodeRedis = () => Promise.all(urls.map((url) => createClient({url}).connect()));
// Runs `count` tasks at once, each with the next of the things.
const race = (things, count, task) => Promise.all(Array.from({length: count}, (_, i) => task(things[i % things.length])));
const serve = (app) => `http://localhost:${app.listen(0).address().port}`;

// Returns the highest number of tasks that were inside at the same time. `enter` returns the function that leaves.
async function mostHolders(things, enter) {
  let holders = 0;
  let most = 0;
  await race(things, 9, async (thing) => {
    const leave = await enter(thing);
    most = Math.max(most, ++holders);
    await sleep(15);
    --holders;
    await leave();
  });
  return most;
}

async function socketServers() {
  const {createAdapter} = require('@socket.io/redis-adapter');
  return Promise.all(ioredis().map(async (publisher) => {
    const subscriber = publisher.duplicate();
    const server = require('socket.io')(require('node:http').createServer().listen(0));
    server.adapter(createAdapter(publisher, subscriber));
    await subscriber.ping();
    const client = require('socket.io-client')(`ws://localhost:${server.httpServer.address().port}`);
    await once(client, 'connect');
    return {server, client};
  }));
}

const checks = {
  async 'connect-redis'() {
    const {RedisStore} = await import('connect-redis');
    const stores = (await nodeRedis()).map((client) => new RedisStore({client}));
    const sites = stores.map((store) => serve(express()
        .use(require('express-session')({store, secret: 'test', resave: false, saveUninitialized: false}))
        .get('/', (request, response) => response.json(request.session.views = (request.session.views ?? 0) + 1))));
    let cookie = '';
    for (const [i, site] of sites.entries()) {
      const response = await fetch(site, {headers: {cookie}});
      cookie ||= response.headers.get('set-cookie').split(';')[0];
      assert.equal(await response.json(), i + 1);
    }
    assert.equal(await stores[0].length(), 1);
    await stores[1].clear();
    assert.equal(await (await fetch(sites[2], {headers: {cookie}})).json(), 1);
  },

  async redlock() {
    const Redlock = require('redlock');
    const lockers = ioredis().map((client) => new Redlock([client], {retryCount: -1, retryDelay: 10, retryJitter: 5}));
    assert.equal(await mostHolders(lockers, async (locker) => {
      const lock = await (await locker.lock('redlock', 60000)).extend(60000);
      return () => lock.unlock();
    }), 1);
    const forgotten = await lockers[0].lock('redlock', 300);
    await lockers[1].lock('redlock', 60000);
    await assert.rejects(forgotten.unlock());
  },

  async 'redis-semaphore'() {
    const {Mutex, Semaphore} = require('redis-semaphore');
    assert.equal(await mostHolders(ioredis(), async (client) => {
      const mutex = new Mutex(client, 'mutex');
      await mutex.acquire();
      return () => mutex.release();
    }), 1);
    assert.ok(await mostHolders(ioredis(), async (client) => {
      const semaphore = new Semaphore(client, 'semaphore', 3);
      await semaphore.acquire();
      return () => semaphore.release();
    }) <= 3);
  },

  async 'rate-limiter-flexible'() {
    const {RateLimiterRedis} = require('rate-limiter-flexible');
    const limiters = ioredis().map((storeClient) => new RateLimiterRedis({storeClient, points: 20, duration: 600}));
    const granted = await race(limiters, 60, (limiter) => limiter.consume('ann').then(() => true, () => false));
    assert.equal(granted.filter(Boolean).length, 20);
    assert.equal((await limiters[1].get('ann')).consumedPoints, 60);
  },

  async 'rate-limit-redis'() {
    const {RedisStore} = require('rate-limit-redis');
    const {rateLimit} = require('express-rate-limit');
    const sites = (await nodeRedis()).map((client) => serve(express()
        .use(rateLimit({limit: 5, store: new RedisStore({sendCommand: (...words) => client.sendCommand(words)})}))
        .get('/', (request, response) => response.end())));
    const codes = await race(sites, 12, async (site) => (await fetch(site)).status);
    assert.deepEqual(codes.sort(), [...Array(5).fill(200), ...Array(7).fill(429)]);
  },

  async keyv() {
    const [a, b, c] = urls.map((url) => require('@keyv/redis').createKeyv(url, {namespace: 'keyv'}));
    await a.setMany([{key: 'x', value: {n: 1}}, {key: 'y', value: 2, ttl: 60000}]);
    assert.deepEqual(await b.getMany(['x', 'y', 'z']), [{n: 1}, 2, undefined]);
    await c.clear();
    assert.deepEqual(await a.hasMany(['x', 'y']), [false, false]);
  },

  async 'catbox-redis'() {
    const {Client} = require('@hapi/catbox');
    const [a, b, c] = ports.map((port) => new Client(require('@hapi/catbox-redis').Engine, {port, partition: 'hapi'}));
    await Promise.all([a.start(), b.start(), c.start()]);
    const key = {segment: 'pages', id: 'home'};
    await a.set(key, {title: 'Home'}, 60000);
    assert.deepEqual((await b.get(key)).item, {title: 'Home'});
    await c.drop(key);
    assert.equal(await a.get(key), null);
  },

  async '@socket.io/redis-adapter'() {
    const sites = await socketServers();
    const heard = race(sites, 3, ({client}) => once(client, 'news'));
    sites[0].server.emit('news', 1);
    assert.deepEqual(await heard, [[1], [1], [1]]);
  },

  async '@socket.io/redis-emitter'() {
    const {Emitter} = require('@socket.io/redis-emitter');
    const {client} = (await socketServers())[2];
    new Emitter(new Redis(urls[0])).to(client.id).emit('private', 'hello');
    assert.deepEqual(await once(client, 'private'), ['hello']);
  },

  async 'mqemitter-redis'() {
    const [a, b] = ports.map((port) => require('mqemitter-redis')({port}));
    const message = await new Promise((resolve) => {
      const listener = (heard, done) => {
        resolve(heard);
        done();
      };
      a.on('rooms/+/heat', listener, () => b.emit({topic: 'rooms/7/heat', payload: '21'}));
    });
    assert.equal(message.payload, '21');
  },
};

(async () => {
  for (const [name, check] of Object.entries(checks)) {
    try {
      await Promise.race([check(), sleep(30000).then(() => assert.fail('timeout'))]);
      console.log('ok', name);
    } catch (error) {
      console.log('FAILED', name, error);
      process.exitCode = 1;
    }
  }
  process.exit();
})();
