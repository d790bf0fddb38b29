// Usage: node search.js PORT PORT. Uses secondary indexes through node-redis and redis-om, and prints a line for each.
/* global require */
const assert = require('node:assert/strict');
const {createClient} = require('redis');
const {Client, EntityId, Repository, Schema} = require('redis-om');

const urls = process.argv.slice(2).map((port) => `redis://127.0.0.1:${port}`);

async function nodeRedis(RESP) {
  const [writer, reader] = await Promise.all(urls.map((url) => createClient({url, RESP}).connect()));
  await writer.ft.create('pets',
      {'$.kinds[*]': {type: 'TAG', AS: 'kind'}, '$.age': {type: 'NUMERIC', AS: 'age', SORTABLE: true}},
      {ON: 'JSON', PREFIX: 'pet:'});
  const pets = Array.from({length: 30}, (_, age) => ({kinds: ['pet', age % 2 ? 'Cat' : 'dog'], age}));
  await Promise.all(pets.map((pet) => writer.json.set(`pet:${pet.age}`, '$', pet)));
  assert.deepEqual(await reader.json.get('pet:3'), pets[3]);
  const found = await reader.ft.search('pets', '@kind:{$kind} @age:[10 +inf]',
      {PARAMS: {kind: 'cat'}, SORTBY: {BY: 'age', DIRECTION: 'DESC'}, LIMIT: {from: 1, size: 2}});
  assert.equal(found.total, 10);
  assert.deepEqual(found.documents.map(({id, value}) => [id, {...value}]),
      [['pet:27', pets[27]], ['pet:25', pets[25]]]);
  assert.equal(Number((await reader.ft.info('pets')).num_docs), 30);
  assert.deepEqual([...await reader.ft._list()], ['pets']);
  await writer.ft.dropIndex('pets', {DD: true});
  assert.equal(await reader.exists('pet:3'), 0);
}

async function redisOm(dataStructure) {
  const schema = new Schema('album', {
    artist: {type: 'string'},
    year: {type: 'number', sortable: true},
    genres: {type: 'string[]'},
    live: {type: 'boolean'},
    bought: {type: 'date'},
  }, {dataStructure});
  const clients = await Promise.all(urls.map((url) => new Client().open(url)));
  const [writer, reader] = clients.map((client) => new Repository(schema, client));
  const save = (artist, year, genres) =>
    writer.save({artist, year, genres, live: year > 1990, bought: new Date(year * 1e9)});
  const first = await save('Guns N\' Roses', 1987, ['rock', 'hard-rock']);
  await writer.createIndex();
  await reader.createIndex();
  await save('Björk', 1995, ['pop']);
  await save('Miles Davis', 1959, ['jazz']);
  const artists = async (search) =>
    (await search.sortAscending('year').return.all({pageSize: 2})).map(({artist}) => artist);
  assert.deepEqual(await artists(reader.search()), ['Miles Davis', 'Guns N\' Roses', 'Björk']);
  assert.deepEqual(await artists(reader.search().where('artist').eq('guns n\' roses').or('live').true()),
      ['Guns N\' Roses', 'Björk']);
  const notOld = reader.search().where('genres').containOneOf('hard-rock', 'jazz').and('year').not.lt(1960);
  assert.deepEqual(await artists(notOld), ['Guns N\' Roses']);
  assert.equal(await reader.search().where('bought').after(new Date(1987e9)).return.count(), 1);
  assert.equal(await reader.search().where('year').eq(1987).return.firstId(), first[EntityId]);
  assert.equal((await reader.search().return.max('year')).artist, 'Björk');
  await writer.remove(await reader.search().return.allIds());
  assert.equal(await reader.search().return.count(), 0);
  await writer.dropIndex();
  await writer.dropIndex();
}

(async () => {
  for (const [check, variant] of [[nodeRedis, 2], [nodeRedis, 3], [redisOm, 'JSON'], [redisOm, 'HASH']]) {
    await check(variant);
    console.log(`ok ${check.name} ${variant}`);
  }
  process.exit(0);
})();
