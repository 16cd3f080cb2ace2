// How a client leaves nodes that are slow or silent.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { all, demo, open, patienceMs, until } from './cluster.mjs'
import { scriptedNode } from './scripted.mjs'

describe('a slow node', { concurrency: true }, () => {
  for (const [name, headers, leaves] of [['is left', {}, true], ['is left by a paired tenant', { 'vipkv-generation': '1' }, true], ['is kept if all are slow', {}, false]]) {
    test(name, async (t) => {
      let questions = 0
      const endpoints = await Promise.all([1n, 2n].map((version) => scriptedNode(t, (method) => {
        if (method === 'Get') return { found: true, version }
        questions++
        return { slow: !leaves || version === first }
      }, headers)))
      const db = open(t, { endpoints, credential: 'c', plaintext: true, attemptTimeoutMs: patienceMs })
      const server = async () => (await db.get('k')).version, first = await server()
      const expected = leaves ? 2 : 3 // if both are slow, it also asks on a new connection, because the endpoint may be a balancer
      await until('the client has asked both nodes', async () => (await server() !== first) === leaves && questions >= expected)
      await sleep(200)
      for (let i = 0; i < 10; i++) assert.equal(await server() !== first, leaves)
      assert.equal(questions, expected)
    })
  }

  for (const [name, calls, allSlow] of [['behind one address is left with its watches', true], ['is left by a client that only watches', false],
    ['behind one address is kept if all are slow', true, true]]) {
    test(name, async (t) => {
      const peers = [], nodeOf = (call) => peers.includes(call.getPeer()) ? peers.indexOf(call.getPeer()) + 1 : peers.push(call.getPeer())
      const starts = [], asked = []
      async function* changes(start, call) {
        starts.push([nodeOf(call), String(Buffer.from(start.token))])
        for (;; await sleep(100)) yield { token: Buffer.from('t'), changes: [{ kind: 1 }] }
      }
      const endpoints = await scriptedNode(t, (method, request, call) => {
        if (method === 'Subscribe') return changes(request, call)
        if (method === 'Get') return { found: true, version: BigInt(nodeOf(call)) }
        return { slow: asked.push(nodeOf(call)) && (allSlow || nodeOf(call) === 1) }
      })
      const db = open(t, { endpoints, credential: 'c', plaintext: true, attemptTimeoutMs: patienceMs })
      let failure
      all(db.watch({ prefix: 'k' })).catch((err) => { failure = err })
      await until('the client has asked two nodes', async () => (!calls || await db.get('k')) && asked.length >= 2)
      await (allSlow ? sleep(500) : until('the watch has moved', () => starts.length > 1))
      assert.equal((await db.get('k')).version, allSlow ? 1n : 2n)
      assert.deepEqual({ starts, failure }, { starts: allSlow ? [[1, '']] : [[1, ''], [2, 't']], failure: undefined })
    })
  }
})

test('a program ends after close(), although its handshakes hang', async (t) => {
  // The kernel accepts the first connections for the frozen listener. Further ones hang in TCP's own handshake.
  const frozen = spawn(process.execPath, ['-e', `const server = net.createServer().listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
    fs.writeSync(1, String(server.address().port))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${patienceMs})
  })`])
  t.after(() => frozen.kill())
  const [port] = await once(frozen.stdout, 'data')
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', `const ca = fs.readFileSync(${JSON.stringify(demo.ca)})
    for (const options of [{ ca }, { plaintext: true }, { ca }, { plaintext: true }]) {
      const db = require('vipkv').connect({ endpoints: '127.0.0.1:${port}', credential: 'c', timeoutMs: 2000, ...options })
      db.get('k').catch((err) => console.log(err.name)).finally(() => db.close())
    }`], { timeout: patienceMs / 3 })
  assert.equal(stdout, 'TimeoutError\n'.repeat(4))
})
