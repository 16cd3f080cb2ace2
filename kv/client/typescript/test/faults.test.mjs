import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'vipkv'
import { all, demo, leader, open, openAt, Proxy, texts, unique, until } from './cluster.mjs'

for (const signal of ['SIGKILL', 'SIGSTOP']) {
  test(`nothing is lost or doubled when the contacted leader gets ${signal}`, async (t) => {
    const { index, pid } = await leader(), db = await openAt(t, index), stop = new AbortController()
    const stream = unique('faults'), accounts = [...'abyz'].map(unique), count = unique('n'), acknowledged = [], watched = []
    await db.commit({ mutations: accounts.map((key) => ({ key, value: '1000' })) })
    const watch = db.watch({ stream }, { signal: stop.signal })
    await watch.next()
    const watching = assert.rejects(async () => {
      for await (const { changes } of watch) watched.push(...changes.map((c) => c.record.seq))
    }, { name: 'AbortError' })

    let writing = true, sent = 0, transfers = 0, slowestMs = 0
    const append = async () => {
      const body = String(sent++), start = performance.now()
      acknowledged[(await db.streams.append(stream, body)).firstSeq - 1] = body
      slowestMs = Math.max(slowestMs, performance.now() - start)
    }
    const transfer = async () => {
      const i = Math.floor(Math.random() * 4)
      await db.txn(async (tx) => {
        const [from, to] = await Promise.all([tx.get(accounts[i]), tx.get(accounts[3 - i])])
        tx.put(from.key, String(Number(from.value) - 1))
        tx.put(to.key, String(Number(to.value) + 1))
        tx.add(count, 1)
      })
      transfers++
    }
    const writers = Promise.all([append, append, append, transfer, transfer].map(async (write) => {
      for (; writing; await sleep(20)) await write()
    }))
    const progress = () => {
      const records = sent + 30, done = transfers + 10
      return Promise.race([writers, watching, until('writers and watch go on', () => watched.length > records && transfers > done)])
    }
    try {
      await progress()
      process.kill(pid, signal)
      await progress()
    } finally {
      if (signal === 'SIGSTOP') process.kill(pid, 'SIGCONT')
      writing = false
    }
    await writers
    await until('the watch has caught up', () => watched.length >= sent)
    stop.abort()
    await watching
    t.diagnostic(`the slowest append took ${(slowestMs / 1000).toFixed(1)} s`)

    assert.equal(acknowledged.length, sent)
    assert.deepEqual(texts(await all(db.streams.records(stream)), 'body'), acknowledged)
    assert.deepEqual(watched, acknowledged.map((_, i) => i + 1))
    const [counted, ...balances] = texts(await db.getMany([count, ...accounts]), 'value').map(Number)
    assert.deepEqual([counted, balances.reduce((a, b) => a + b)], [transfers, 4000])
  })
}

/** Returns a client behind a proxy, and a function that drops its answers until a direct client sees the effect. */
async function lossy(t) {
  await leader()
  const proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: proxy.endpoint }), direct = open(t)
  async function losingAnswer(write, visible, then = () => {}) {
    await db.newRequestId()
    for (let i = 0; i < 5; i++) await db.get('connected')
    proxy.dropping = true
    const outcome = write()
    outcome.catch(() => {})
    await until('the write is made', () => visible(direct))
    then()
    proxy.cut()
    return outcome
  }
  return { db, losingAnswer }
}

test('a write whose answer is dropped takes effect once', async (t) => {
  const { db, losingAnswer } = await lossy(t), key = unique('lost'), streams = [unique('lost'), unique('lost')]
  const added = await losingAnswer(() => db.add(key, 1), (direct) => direct.get(key))
  assert.deepEqual([added.value, added.duplicate], [1n, true])
  const outcomes = await losingAnswer(() => db.streams.appendMany(streams.map((stream) => ({ stream, records: ['x'] }))),
    async (direct) => (await direct.streams.heads(streams)).every((head) => head.exists))
  assert.deepEqual(outcomes.map(({ value }) => [value.lastSeq, value.duplicate]), [[1, true], [1, true]])
})

test('a transaction with an unknown outcome does not run again, and can be resolved', async (t) => {
  const { db, losingAnswer } = await lossy(t), key = unique('lost'), stop = new AbortController()
  let runs = 0
  const err = await losingAnswer(() => db.txn((tx) => { tx.add(key, ++runs) }, { signal: stop.signal }), (direct) => direct.get(key), () => stop.abort())
    .catch((e) => e)
  assert.ok(err instanceof v.AmbiguousError)
  assert.equal(err.cause.name, 'AbortError')
  assert.equal((await err.resolve()).duplicate, true)
  assert.deepEqual([runs, String((await db.get(key)).value)], [1, '1'])
})

test('a write that finds no node is not in doubt', async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0])
  proxy.refusing = true
  await assert.rejects(open(t, { endpoints: proxy.endpoint, timeoutMs: 300 }).put('k', 'v'), (err) => err instanceof v.UnavailableError || err instanceof v.TimeoutError)
})

test('a clock that is five minutes ahead does no harm', async (t) => {
  const key = unique('clock'), { now } = Date, monotonic = performance.now.bind(performance)
  t.mock.method(Date, 'now', () => now() + 300_000)
  const { db, losingAnswer } = await lossy(t)
  assert.equal((await open(t).add(key, 1)).value, 1n)
  assert.equal((await losingAnswer(() => db.add(key, 1), async (direct) => String((await direct.get(key)).value) === '2')).value, 2n)
  t.mock.method(performance, 'now', () => monotonic() + 300_000) // now the estimate of the cluster's time is wrong too
  assert.equal((await db.add(key, 1)).value, 3n)
})
