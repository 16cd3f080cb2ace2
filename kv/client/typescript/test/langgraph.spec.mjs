// LangGraph's unchanged validation of checkpointers, and a real graph. Vitest runs this file.
import { AIMessage } from '@langchain/core/messages'
import { Command, interrupt, MessagesAnnotation, START, StateGraph } from '@langchain/langgraph'
import { validate } from '@langchain/langgraph-checkpoint-validation'
import { connect } from 'vipkv'
import { VipkvSaver } from 'vipkv/langgraph'
import { afterAll, expect, test } from 'vitest'
import { all, demo, patienceMs, unique } from './cluster.mjs'

const db = connect({ endpoints: demo.endpoints, credential: demo.credential, timeoutMs: patienceMs })
afterAll(() => db.close())

validate({ checkpointerName: 'vipkv', createCheckpointer: () => new VipkvSaver(db, { prefix: `${unique('graph')}/` }) })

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
