// Calls at a full gate: a burst against the cluster, and overload against scripted nodes.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { AmbiguousError } from 'vipkv'
import { open, patienceMs, unique, until } from './cluster.mjs'

const require = createRequire(import.meta.url)
const grpc = require('@grpc/grpc-js'), { create, fromBinary, toBinary } = require('@bufbuild/protobuf')
const stubs = (name) => require(`./node_modules/vipkv/dist/gen/vipkv/v1/${name}_pb.js`)
const encode = (schema, message) => Buffer.from(toBinary(schema, create(schema, message)))

test('20,000 calls that start at once are all answered', async (t) => {
  const db = open(t), key = unique('burst'), { version } = await db.put(key, 'v')
  const answers = await Promise.all(Array.from({ length: 20_000 }, (_, i) => i % 10 ? db.get(key) : db.put(`${key}/${i}`, 'v')))
  assert.ok(answers.every((answer, i) => i % 10 ? answer.version === version : answer.version > version))
})

/** Starts a node whose unary puts fail with what `onPut` returns. If it has a window, it serves pipes. */
async function scriptedNode(t, { window, onPut }) {
  const server = new grpc.Server(), same = (bytes) => bytes, node = { puts: 0, unsent: 0 }, { AnswersSchema, CallsSchema } = stubs('pipe')
  for (const name of ['Get', 'Locate', 'Put']) {
    server.register(`/vipkv.v1.KV/${name}`, (_, answer) => answer(name === 'Put' ? onPut(++node.puts) : null, Buffer.alloc(0)), same, same, 'unary')
  }
  const share = (pipe) => {
    pipe.sendMetadata(new grpc.Metadata())
    pipe.on('data', ({ calls }) => {
      for (const { unsent } of calls) node.unsent += unsent
      pipe.write({ answers: calls.map(({ id }) => ({ id })), window })
    })
  }
  if (window) server.register('/vipkv.v1.Pipe/Share', share, (answers) => encode(AnswersSchema, answers), (bytes) => fromBinary(CallsSchema, bytes), 'bidi')
  t.after(() => server.forceShutdown())
  node.endpoint = `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure())}`
  return node
}

function openScripted(t, nodes, timeoutMs) {
  return open(t, { endpoints: nodes.map((node) => node.endpoint), credential: 'c', plaintext: true, timeoutMs, attemptTimeoutMs: patienceMs })
}

const gateOf = (db) => db.caller.pool.pick().gate
const isOverloaded = (err) => err.overloaded === true

/** Takes all turns, and returns their number and a function that ends them. */
function occupy(gate) {
  const turns = []
  for (let turn; (turn = gate.tryEnter('Bearer c'));) turns.push(turn)
  return { size: turns.length, free: () => { for (const turn of turns) gate.leave(turn, 'failed') } }
}

test("derived clients keep to the node's window, and report what they shed", async (t) => {
  const node = await scriptedNode(t, { window: 4 }), db = openScripted(t, [node], 2000), gate = gateOf(db)
  let held
  await until('the window is 4', async () => {
    held?.free()
    await db.get('k')
    return (held = occupy(gate)).size === 4
  })
  await db.changes({ prefix: 'k' }, { token: Buffer.from('t'), waitMs: 1 }).catch((err) => assert.equal(err.code, 'UNIMPLEMENTED')) // a long poll passes
  await assert.rejects(db.withCredential('c').put('k', 'v'), isOverloaded)
  gate.advise({}, 4) // the pipe's advice may have run out
  held.free()
  await until('the call is reported', async () => await db.get('k').then(() => node.unsent > 0))
  assert.deepEqual([node.puts, node.unsent], [0, 1])
})

test('a write in doubt stays ambiguous if its retry is shed', async (t) => {
  const onPut = () => {
    occupy(gateOf(db))
    gateOf(db).wait('Bearer c', patienceMs, undefined) // it gets this attempt's place
    return { code: grpc.status.UNAVAILABLE }
  }
  const db = openScripted(t, [await scriptedNode(t, { onPut })], 2000)
  await assert.rejects(db.put('k', 'v'), (err) => err instanceof AmbiguousError && isOverloaded(err.cause))
})

test('after a wait, a call goes to the node that is best by then', async (t) => {
  const nodes = await Promise.all([1, 2].map(() => scriptedNode(t, { onPut: () => null })))
  const db = openScripted(t, nodes, patienceMs), first = db.caller.pool.pick(), held = occupy(first.gate), put = db.put('k', 'v')
  await new Promise(setImmediate)
  db.caller.pool.avoid(first)
  held.free()
  await put
  assert.deepEqual(nodes.map((node) => node.puts), nodes.map((node) => Number(node.endpoint !== first.address.name)))
})

test('a refused call is retried only with a token, which a second refusal spends', async (t) => {
  const metadata = new grpc.Metadata(), value = encode(stubs('errors').ErrorDetailSchema, { kind: { case: 'throttled', value: { retryAfterMs: 1n, overloaded: true } } })
  metadata.set('grpc-status-details-bin', encode(stubs('status').StatusSchema, { code: 8, details: [{ typeUrl: 'type.googleapis.com/vipkv.v1.ErrorDetail', value }] }))
  const node = await scriptedNode(t, { onPut: () => ({ code: 8, metadata }) }), db = openScripted(t, [node], 2000), { retries } = db.caller.pool.pick()
  let tokens = 2
  t.mock.method(retries, 'take', () => tokens-- > 0)
  const refund = t.mock.method(retries, 'refund')
  await assert.rejects(db.put('k', 'v'), isOverloaded)
  assert.deepEqual([node.puts, refund.mock.callCount()], [3, 0])
})
