// When a client opens another connection. Time and connections are simulated, so the machine's load cannot change the result.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { NotPrimaryError, UnavailableError } from 'vipkv'
import { checkout, open } from './cluster.mjs'

const require = createRequire(import.meta.url)
const { Connection } = require('./node_modules/vipkv/dist/connection.js'), { within } = require('./node_modules/vipkv/dist/wait.js')
const table = JSON.parse(readFileSync(`${checkout}/kv/client/testdata/outages.json`, 'utf8'))
const stepMs = 20
const silence = (bounds) => within(bounds, () => undefined)
const answers = {
  silent: silence,
  frozen: silence,
  unavailable: () => Promise.reject(new UnavailableError('cut off')),
  standby: () => Promise.reject(Object.assign(new NotPrimaryError('standby'), { generation: 1 })),
}

/** Connects a client, and begins a fault. The result makes calls for some seconds, and returns the number of new connections so far. */
async function outage(t, fault, endpoints, replicas) {
  let now = 0, failing = false, opened = 0
  const clock = performance.now
  performance.now = () => now // a mock would record each call
  t.after(() => { performance.now = clock })
  t.mock.timers.enable({ apis: ['setTimeout'] })
  t.mock.method(Connection, 'open', async (_address, ip, _roots, bounds) => {
    if (failing) opened++
    if (failing && fault === 'frozen') await silence(bounds)
    if (failing && fault === 'down') throw new UnavailableError('refused')
    return { ip, idle: true, retire() { this.spent = true }, close() {} }
  })
  const { caller } = open(t, { endpoints: Array.from({ length: endpoints }, (_, i) => `127.0.0.1:${i + 1}`), credential: 'c', plaintext: true })
  if (replicas) caller.pool.noteNodes(replicas)
  for (const node of caller.pool.nodes) {
    await node.connect()
    if (fault === 'down') node.available().retire()
  }
  failing = true
  return async (seconds) => {
    for (const end = now + 1000 * seconds; now < end; await new Promise(setImmediate)) {
      if (now % 1000 === 0) caller.run({ send: answers[fault] }).catch(() => undefined)
      now += stepMs
      t.mock.timers.tick(stepMs)
    }
    return opened
  }
}

for (const [fault, { about }] of Object.entries(table.cases)) {
  test(`a new connection within ${table.seconds} s if ${about}`, async (t) => {
    assert.ok(await (await outage(t, fault, 1))(table.seconds) > 0)
  })
}

for (const fault of ['silent', 'standby']) {
  test(`three ${fault} endpoints get spares only after 30 s`, async (t) => {
    const callFor = await outage(t, fault, 3)
    assert.equal(await callFor(29), 0)
    assert.ok(await callFor(15) > 0)
  })
}

test('two endpoints get spares early', async (t) => {
  assert.ok(await (await outage(t, 'silent', 2))(table.seconds) > 0)
})

test('three endpoints that no node advertises get spares early', async (t) => {
  assert.ok(await (await outage(t, 'silent', 3, ['a:1', 'b:1', 'c:1']))(table.seconds) > 0)
})
