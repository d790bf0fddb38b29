// Usage: node search.mjs PORT SECONDS. Searches through LangChain, LangGraph's store and Redis OM, again and again.
import assert from 'node:assert/strict';
import {Embeddings} from '@langchain/core/embeddings';
import {RedisStore} from '@langchain/langgraph-checkpoint-redis/store';
import {RedisVectorStore} from '@langchain/redis';
import {createClient} from 'redis';
import {Client, Repository, Schema} from 'redis-om';

const url = `redis://127.0.0.1:${process.argv[2]}`;
const until = Date.now() + 1000 * Number(process.argv[3]);

// A text is near those with the same letters.
class Letters extends Embeddings {
  async embedQuery(text) {
    return [...'abcdefghijklmnopqrstuvwxyz'].map((letter) => text.split(letter).length - 1);
  }
  embedDocuments(texts) {
    return Promise.all(texts.map((text) => this.embedQuery(text)));
  }
}
const embeddings = new Letters({});
const redisClient = await createClient({url}).connect();
const store = await RedisStore.fromConnString(url, {index: {dims: 26, embed: embeddings, fields: ['text']}});
const om = await new Client().open(url);

async function langChain(round) {
  const vectors = new RedisVectorStore(embeddings, {redisClient, indexName: `chain${round}`});
  // Each call numbers its keys by the count of the index.
  for (const [pageContent, kind] of [['apple', 'fruit'], ['zebra', 'animal'], ['maple', 'tree'], ['grape', 'fruit']]) {
    // LangChain escapes the quotes of its metadata, so only a word between spaces is found, also by RediSearch.
    await vectors.addDocuments([{pageContent, metadata: {about: `one ${kind} of many`}}]);
  }
  const texts = async (...search) => (await vectors.similaritySearch(...search)).map((each) => each.pageContent);
  assert.deepEqual(await texts('apple', 9), ['apple', 'maple', 'grape', 'zebra']);
  assert.deepEqual(await texts('ample', 2, ['fruit']), ['apple', 'grape']);
  await vectors.delete({deleteAll: true});
}

async function langGraphStore(round) {
  const user = `user${round}`;
  await store.put([user, 'notes'], 'one', {text: 'likes pizza', stars: 5});
  await store.put([user, 'notes'], 'two', {text: 'owns a bicycle', stars: 2});
  await store.put([user, 'mail'], 'three', {text: 'pizza party', stars: 1});
  assert.equal((await store.get([user, 'notes'], 'two')).value.stars, 2);
  assert.equal((await store.search([user, 'notes'], {query: 'pizzas', limit: 1}))[0].key, 'one');
  assert.deepEqual((await store.search([user, 'notes'], {filter: {stars: 2}})).map(({key}) => key), ['two']);
  assert.equal((await store.listNamespaces({prefix: [user]})).length, 2);
  for (const [folder, key] of [['notes', 'one'], ['notes', 'two'], ['mail', 'three']]) await store.delete([user, folder], key);
  assert.equal(await store.get([user, 'notes'], 'one'), null);
}

async function redisOm(round) {
  const schema = new Schema(`cafe${round}`, {
    name: {type: 'text', sortable: true},
    about: {type: 'text', weight: 2},
    place: {type: 'point'},
    open: {type: 'boolean'},
  });
  const cafes = new Repository(schema, om);
  await cafes.createIndex();
  await cafes.save({name: 'Fjord', about: 'Roasted beans by the sea', place: {longitude: 10.7, latitude: 59.9}, open: true});
  await cafes.save({name: 'Arco', about: 'We roast daily', place: {longitude: 12.5, latitude: 41.9}, open: false});
  const names = async (search) => (await search.sortAscending('name').return.all()).map(({name}) => name);
  assert.deepEqual(await names(cafes.search().where('about').matches('roasting')), ['Arco', 'Fjord']);
  assert.deepEqual(await names(cafes.search().where('about').matchesExactly('roasted beans')), ['Fjord']);
  assert.deepEqual(await names(cafes.search().where('about').matches('dayly', {fuzzyMatching: true})), ['Arco']);
  const near = cafes.search().where('place').inRadius((circle) => circle.origin(10.8, 59.9).radius(20).kilometers);
  assert.deepEqual(await names(near.and('open').true()), ['Fjord']);
  await cafes.dropIndex();
}

for (let round = 0; round === 0 || Date.now() < until; ++round) {
  for (const check of [langChain, langGraphStore, redisOm]) await check(round);
}
console.log('ok');
process.exit(0);
