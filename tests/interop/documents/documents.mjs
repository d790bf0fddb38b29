// Usage: node documents.mjs PORT PORT. Uses documents through LangGraph's checkpointer and Redis OM, at two servers.
import assert from 'node:assert/strict';
import {Annotation, END, START, StateGraph} from '@langchain/langgraph';
import {RedisSaver} from '@langchain/langgraph-checkpoint-redis';
import {Client, EntityId, Repository, Schema} from 'redis-om';

const urls = process.argv.slice(2).map((port) => `redis://127.0.0.1:${port}`);

async function langGraph() {
  const State = Annotation.Root({notes: Annotation({reducer: (old, more) => old.concat(more), default: () => []})});
  const graphs = [];
  for (const url of urls) {
    graphs.push(new StateGraph(State)
        .addNode('answer', ({notes}) => ({notes: [`${notes.length} so far`]}))
        .addEdge(START, 'answer')
        .addEdge('answer', END)
        .compile({checkpointer: await RedisSaver.fromUrl(url)}));
  }
  const thread = {configurable: {thread_id: 'first-thread'}};
  const large = 'x'.repeat(1_100_000);
  await graphs[0].invoke({notes: ['hello']}, thread);
  await graphs[1].invoke({notes: [large]}, thread);
  await graphs[0].invoke({notes: ['other']}, {configurable: {thread_id: 'second-thread'}});
  const {notes} = await graphs[0].invoke({notes: ['bye']}, thread);
  assert.deepEqual(notes, ['hello', '1 so far', large, '3 so far', 'bye', '5 so far']);
  const history = await Array.fromAsync(graphs[1].getStateHistory(thread));
  assert.deepEqual(history.map(({values}) => values.notes.length).sort(), [0, 1, 2, 2, 3, 4, 4, 5, 6]);
  await graphs[1].checkpointer.deleteThread('first-thread');
  assert.deepEqual(await Array.fromAsync(graphs[0].getStateHistory(thread)), []);
}

async function redisOm() {
  const schema = new Schema('order', {
    city: {type: 'string', path: '$.address.city'},
    total: {type: 'number', sortable: true},
    articles: {type: 'string[]', path: '$.lines[*].article'},
  });
  const clients = await Promise.all(urls.map((url) => new Client().open(url)));
  const [writer, reader] = clients.map((client) => new Repository(schema, client));
  await writer.createIndex();
  const lines = Array.from({length: 50_000}, (_, number) => ({article: `a${number % 50}`, number}));
  const order = await writer.save({address: {city: 'Oslo'}, total: 7, lines});
  await writer.save({address: {city: 'Rome'}, total: 9, lines: []});
  const found = await reader.search().where('articles').contains('a49').return.first();
  assert.equal(found[EntityId], order[EntityId]);
  assert.deepEqual(found.lines, lines);
  await reader.save({...found, total: 10});
  assert.equal((await writer.search().return.max('total')).address.city, 'Oslo');
}

for (const check of [langGraph, redisOm]) {
  await check();
  console.log(`ok ${check.name}`);
}
process.exit(0);
