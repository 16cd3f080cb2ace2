// Slow links, and balancers that forget a connection. chaos/suite/balancer has the faults of nodes.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { describe, test } from 'node:test'
import * as v from 'vipkv'
import { demo, open, Proxy, unique, until } from './cluster.mjs'

describe('links', { concurrency: true }, () => {
  test('calls and watches leave a forgotten connection', async (t) => {
    const proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: proxy.endpoint }), key = unique('forgotten')
    const watch = db.watch({ prefix: key })
    await watch.next()
    proxy.forget()
    assert.equal((await db.add(key, 1)).value, 1n)
    for await (const { changes } of watch) if (changes.length > 0) break
  })

  test('so do calls that are aborted before the attempt timeout', async (t) => {
    const proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: proxy.endpoint })
    await db.get('k')
    proxy.forget()
    const before = proxy.sent.length
    for (let i = 0; i < 20 && proxy.sent.length === before; i++) await db.get('k', { signal: AbortSignal.timeout(300) }).catch(() => {})
    await until('there is a new connection', () => proxy.sent.length > before)
  })

  for (const piped of [false, true]) {
    test(`an answer that is arriving is sent once, ${piped ? 'on' : 'without'} a pipe`, async (t) => {
      const key = unique('large'), value = randomBytes(800_000)
      await open(t).put(key, value)
      const proxies = await Promise.all(demo.endpoints.map((endpoint) => Proxy.start(t, endpoint)))
      const db = open(t, { endpoints: proxies.map((proxy) => proxy.endpoint), attemptTimeoutMs: 2000 })
      for (let i = 0; piped && i < 5; i++) await db.get('k')
      for (const proxy of proxies) proxy.bytesPerMs = 250
      assert.deepEqual((await db.get(key)).value, value)
      assert.ok(proxies.reduce((sum, proxy) => sum + proxy.receivedBytes, 0) < 1.5 * value.length)
    })
  }

  test('the stack of an error names the caller', async (t) => {
    const db = open(t), key = unique('stack')
    await db.put(key, 'v')
    await assert.rejects(async function register() { await db.put(key, 'v', { ifVersion: 1n }) },
      (err) => err instanceof v.ConditionFailedError && err.actualVersion > 0n && /^ConditionFailedError: .*at async register /s.test(err.stack))
  })
})
