// What a client does while its node fails, against scripted nodes. The bounds are those of all SDKs.
import assert from 'node:assert/strict'
import dns from 'node:dns/promises'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { VipkvError } from 'vipkv'
import { checkout, demo, open, patienceMs, Proxy, unique, until } from './cluster.mjs'

const require = createRequire(import.meta.url)
const grpc = require('@grpc/grpc-js'), { create, toBinary } = require('@bufbuild/protobuf')
const stubs = (name) => require(`./node_modules/vipkv/dist/gen/vipkv/v1/${name}_pb.js`)
const encode = (schema, message) => Buffer.from(toBinary(schema, create(schema, message)))
const table = JSON.parse(readFileSync(`${checkout}/kv/client/testdata/outages.json`, 'utf8'))

function notPrimary() {
  const metadata = new grpc.Metadata(), value = encode(stubs('errors').ErrorDetailSchema, { kind: { case: 'notPrimary', value: { generation: 1n } } })
  metadata.set('grpc-status-details-bin', encode(stubs('status').StatusSchema, { code: 9, details: [{ typeUrl: 'type.googleapis.com/vipkv.v1.ErrorDetail', value }] }))
  return { code: 9, metadata }
}

/** Starts a node whose gets and puts suffer from `node.fault`. */
async function failingNode(t) {
  const server = new grpc.Server(), same = (bytes) => bytes, node = { fault: '', attempts: 0 }
  const serve = (_, answer) => {
    node.attempts++
    if (node.fault === 'unavailable') answer({ code: grpc.status.UNAVAILABLE })
    else if (node.fault === 'standby') answer(notPrimary())
    else if (node.fault === 'slow') setTimeout(answer, 2000, null, Buffer.alloc(0))
    else if (!node.fault) answer(null, Buffer.alloc(0))
  }
  for (const name of ['Get', 'Put']) server.register(`/vipkv.v1.KV/${name}`, serve, same, same, 'unary')
  t.after(() => server.forceShutdown())
  node.endpoint = `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure())}`
  return node
}

const openScripted = (t, endpoints, attemptTimeoutMs) => open(t, { endpoints, attemptTimeoutMs, credential: 'c', plaintext: true })

describe('outages', { concurrency: true }, () => {
  for (const [fault, most] of Object.entries(table.cases)) {
    test(`few connections and attempts if ${most.about}`, async (t) => {
      const node = await failingNode(t), proxy = await Proxy.start(t, node.endpoint), calls = []
      const db = openScripted(t, proxy.endpoint, fault === 'standby' ? patienceMs : undefined) // a slow machine must not add silence
      await db.get('k')
      Object.assign(node, { fault, attempts: 0 })
      Object.assign(proxy, { accepted: 0, hanging: fault === 'frozen', refusing: fault === 'down' })
      if (fault === 'down') proxy.cut()
      for (const end = performance.now() + 1000 * table.seconds; performance.now() < end; await sleep(1000 / table.callsPerSecond)) calls.push(db.get('k'))
      const { accepted } = proxy, { attempts } = node
      await until('it tries another connection', () => proxy.accepted > 0)
      node.fault = proxy.hanging = proxy.refusing = false
      await Promise.all(calls)
      assert.ok(accepted <= most.connections && attempts <= most.attempts, `${accepted} connections and ${attempts} attempts`)
    })
  }
})

test('a client follows its only address from a standby to the primary', async (t) => {
  const east = await failingNode(t), west = await failingNode(t)
  const db = openScripted(t, (await Proxy.start(t, () => (east.fault ? west : east).endpoint)).endpoint)
  await db.get('k')
  east.fault = 'standby'
  await db.get('k')
  assert.ok(west.attempts > 0)
})

test('a blocked event loop is not held against the node, unless it keeps happening', async (t) => {
  const { caller } = openScripted(t, [(await failingNode(t)).endpoint, (await failingNode(t)).endpoint], 10), tried = []
  await Promise.all(caller.pool.nodes.map((node) => node.connect()))
  const { within } = require('./node_modules/vipkv/dist/wait.js'), block = () => { Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200) }
  const send = async ({ node, deadline }) => tried.push({ node, deadline, at: performance.now() }) < 4 && await within({ deadline: 0 }, block)
  await caller.run({ send })
  assert.deepEqual(tried.map(({ node }) => node === tried[0].node), [true, true, true, false])
  await caller.run({ send })
  assert.ok(tried[4].deadline > tried[2].at + 800, 'a new call gets more time too')
})

test('a closed client does not dial again', async (t) => {
  const proxy = Object.assign(await Proxy.start(t, demo.endpoints[0]), { refusing: true }), db = openScripted(t, proxy.endpoint)
  const failed = assert.rejects(db.get('k'))
  await until('it has failed to connect', () => proxy.accepted > 1)
  db.close()
  await Promise.all([failed, sleep(200)])
  const { accepted } = proxy
  await sleep(1500)
  assert.equal(proxy.accepted, accepted)
})

test('a long upload is sent once', async (t) => {
  const node = Object.assign(await failingNode(t), { fault: 'slow' })
  await openScripted(t, [node.endpoint, (await Proxy.start(t, node.endpoint)).endpoint]).put('k', Buffer.alloc(1 << 20))
  assert.equal(node.attempts, 1)
})

test('a frozen node does not block the other addresses of a name', { skip: process.platform !== 'linux' }, async (t) => {
  const port = demo.endpoints[0].split(':')[1], frozen = await Proxy.start(t, demo.endpoints[0], '127.0.0.2', port)
  frozen.hanging = true
  t.mock.method(dns, 'lookup', async () => ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 })))
  await open(t, { endpoints: `localhost:${port}` }).put(unique('name'), 'v')
  assert.ok(frozen.accepted > 0)
})

test('a watch that reaches no node says so, and goes on', async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0]), stalls = [], key = unique('stall')
  const watch = open(t, { endpoints: proxy.endpoint, timeoutMs: 8000, onStall: (err) => stalls.push(err) }).watch({ prefix: key })
  await watch.next()
  proxy.refusing = true
  proxy.cut()
  const changed = (async () => { for await (const { changes } of watch) if (changes.length > 0) break })()
  await until('the stall is reported', () => stalls[0] instanceof VipkvError)
  await open(t).put(key, 'v')
  proxy.refusing = false
  await changed
})
