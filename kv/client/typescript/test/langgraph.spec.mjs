// LangGraph's unchanged validation of checkpointers, and a real graph. Vitest runs this file.
import { AIMessage } from '@langchain/core/messages'
import { Annotation, Command, DeltaChannel, END, interrupt, MessagesAnnotation, START, StateGraph } from '@langchain/langgraph'
import { BaseCheckpointSaver, emptyCheckpoint } from '@langchain/langgraph-checkpoint'
import { deltaChannelHistoryTests, validate } from '@langchain/langgraph-checkpoint-validation'
import { connect } from 'vipkv'
import { VipkvSaver } from 'vipkv/langgraph'
import { connect as connectReleased } from 'vipkv-released'
import { VipkvSaver as ReleasedSaver } from 'vipkv-released/langgraph'
import { afterAll, afterEach, expect, test, vi } from 'vitest'
import { all, demo, patienceMs, unique } from './cluster.mjs'

const db = connect({ endpoints: demo.endpoints, credential: demo.credential, timeoutMs: patienceMs })
const releasedDb = connectReleased({ endpoints: demo.endpoints, credential: demo.credential, timeoutMs: patienceMs })
afterAll(() => [db, releasedDb].forEach((client) => client.close()))
afterEach(() => vi.restoreAllMocks())

const initializer = { checkpointerName: 'vipkv', createCheckpointer: () => new VipkvSaver(db, { prefix: `${unique('graph')}/` }) }
validate(initializer)
deltaChannelHistoryTests(initializer)

function graphOf(node, prefix = `${unique('graph')}/`) {
  return new StateGraph(MessagesAnnotation).addNode('node', node).addEdge(START, 'node').compile({ checkpointer: new VipkvSaver(db, { prefix }) })
}
const thread = { configurable: { thread_id: 'a/ü' } }
const contents = (state) => state.values.messages.map((message) => message.content)

test('a value of 3 MiB is stored, and deleted with its thread', async () => {
  const large = 'é'.repeat(3 << 19), prefix = `${unique('graph')}/`, graph = graphOf(() => ({ messages: [new AIMessage(large)] }), prefix)
  await graph.invoke({ messages: ['hello'] }, thread)
  const state = await graph.getState(thread), [, answer] = state.values.messages
  expect(answer.content === large).toBe(true)
  expect(Object.getPrototypeOf(answer)).toBe(AIMessage.prototype)
  await graph.checkpointer.deleteThread('a/ü')
  expect(await all(db.scan({ prefix, keysOnly: true }))).toEqual([])
})

test('the writes of a task are stored in the order of their calls, also if the first is slow', async () => {
  const saver = initializer.createCheckpointer(), config = await saver.put(thread, emptyCheckpoint(), {}, {}), txn = db.txn.bind(db)
  vi.spyOn(db, 'txn').mockImplementationOnce(async (f) => {
    await saver.putWrites(config, [['note', 'of another task']], 'other')
    await saver.getTuple(thread)
    return txn(f)
  })
  await Promise.all(['old', 'new'].map((value) => saver.putWrites(config, [['__resume__', value]], 'task')))
  expect((await saver.getTuple(thread)).pendingWrites.map((write) => write[2])).toEqual(['of another task', 'new'])
})

test('an interrupted graph continues with another saver', async () => {
  const prefix = `${unique('graph')}/`, ask = () => ({ messages: [new AIMessage(interrupt('name?'))] })
  await graphOf(ask, prefix).invoke({ messages: ['hello'] }, thread)
  const graph = graphOf(ask, prefix)
  await graph.invoke(new Command({ resume: 'Ada' }), thread)
  expect(contents(await graph.getState(thread))).toEqual(['hello', 'Ada'])
})

test('a second branch of a thread leaves the first one as it was', async () => {
  let runs = 0
  const graph = graphOf(() => ({ messages: [new AIMessage(`run ${++runs}`)] }))
  await graph.invoke({ messages: ['hello'] }, thread)
  const [first, before] = await all(graph.getStateHistory(thread))
  await graph.invoke(null, await graph.updateState(before.config, { messages: ['again'] }))
  expect(contents(await graph.getState(thread))).toEqual(['hello', 'again', 'run 2'])
  expect(contents(await graph.getState(first.config))).toEqual(['hello', 'run 1'])
})

/** Returns a saver of this build and one of the latest release, for the same threads. */
function savers() {
  const prefix = `${unique('graph')}/`
  return { prefix, saver: new VipkvSaver(db, { prefix }), released: new ReleasedSaver(releasedDb, { prefix }) }
}

test('a thread of 100 steps that the release has stored loads with at most 15 calls', async () => {
  const { saver, released } = savers()
  const builder = new StateGraph(Annotation.Root({ steps: new DeltaChannel((state, writes) => [...state, ...writes.flat()], { snapshotFrequency: 1000 }) }))
    .addNode('step', ({ steps }) => ({ steps: [steps.length] }))
    .addEdge(START, 'step').addConditionalEdges('step', ({ steps }) => steps.length > 100 ? END : 'step')
  await builder.compile({ checkpointer: released }).invoke({ steps: [0] }, { ...thread, recursionLimit: 1000 })
  const calls = vi.spyOn(db.caller, 'call'), { values } = await builder.compile({ checkpointer: saver }).getState(thread)
  expect(values.steps).toEqual([...Array(101).keys()])
  expect(calls.mock.calls.length).toBeGreaterThan(0)
  expect(calls.mock.calls.length).toBeLessThanOrEqual(15)
})

test("histories over branches, pages and unordered ids equal those of LangGraph's own walk", async () => {
  const { saver } = savers(), at = (n) => ({ configurable: { ...thread.configurable, checkpoint_id: n % 50 === 9 ? `z/${n}` : String(1000 + n) } })
  await Promise.all([...Array(300).keys()].map(async (n) => {
    const versions = { often: n + 1, once: n + 1, never: n + 1 }, values = { ...n % 7 === 0 && { often: [n] }, ...n === 28 && { once: null } }
    const checkpoint = { ...emptyCheckpoint(), id: at(n).configurable.checkpoint_id, channel_versions: versions, channel_values: values }
    await saver.put(n < 10 ? thread : at(n - 10), checkpoint, {}, versions)
    if (n % 10 < 7) return
    for (const [task, path] of [['a', '2'], ['b', '1']]) await saver.putWrites(at(n), ['often', 'once', 'never', 'other'].map((channel) => [channel, n]), task, path)
  }))
  for (const config of [at(299), at(298), at(7), at(999), thread]) {
    const options = { config, channels: ['often', 'once', 'never'] }
    expect(await saver.getDeltaChannelHistory(options)).toStrictEqual(await BaseCheckpointSaver.prototype.getDeltaChannelHistory.call(saver, options))
  }
})

test('a checkpoint of 17 MiB appears whole or not at all, and the release reads it', async () => {
  const { saver, released, prefix } = savers(), photos = '0123456789abcdefg'.repeat(1 << 20), versions = { photos: 1, note: 1 }
  const checkpoint = { ...emptyCheckpoint(), channel_versions: versions, channel_values: { photos, note: 'small' } }
  const commit = db.commit.bind(db)
  let commits = 0
  const spy = vi.spyOn(db, 'commit').mockImplementation(async (changes) => {
    expect(await saver.getTuple(thread)).toBeUndefined()
    if (++commits === 2) throw new Error('crash')
    if (commits === 4) await saver.deleteThread('a/ü') // with the parts that are written so far
    return commit(changes)
  })
  await expect(saver.put(thread, checkpoint, {}, versions)).rejects.toThrow('crash')
  const config = await saver.put(thread, checkpoint, {}, versions)
  spy.mockRestore()
  await saver.putWrites(config, [['photos', photos]], 'task')
  await saver.putWrites(config, [['photos', `again ${photos}`]], 'task')
  for (const reader of [saver, released]) {
    const { checkpoint: { channel_values: values }, pendingWrites } = await reader.getTuple(thread)
    expect([values.photos === photos, values.note, pendingWrites.map((write) => write[2] === photos)]).toEqual([true, 'small', [true]])
  }
  await saver.deleteThread('a/ü')
  expect(await all(db.scan({ prefix, keysOnly: true }))).toEqual([])
})

test('a large checkpoint that is committed during deleteThread does not stay without its parts', async () => {
  const { saver, prefix } = savers(), versions = { photos: 1 }, commits = vi.spyOn(db, 'commit')
  await saver.put(thread, { ...emptyCheckpoint(), channel_versions: versions, channel_values: { photos: 'x'.repeat(13 << 20) } }, {}, versions)
  const firstStage = await commits.mock.results[0].value
  vi.spyOn(db, 'begin').mockResolvedValueOnce(firstStage.version) // the deletion took its timestamp then
  await saver.deleteThread('a/ü')
  expect(await saver.getTuple(thread)).toBeUndefined()
  expect(await all(db.scan({ prefix, keysOnly: true }))).toEqual([])
})
