// Writes that are begun without waiting for each other.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'vipkv'
import { all, demo, dir, leader, open, openAt, patienceMs, Proxy, texts, unique, until } from './cluster.mjs'
import { scriptedNode } from './scripted.mjs'

const numbers = (length) => Array.from({ length }, (_, i) => String(i))
const outcomes = async (calls) => (await Promise.allSettled(calls)).map(({ reason }) => reason?.name ?? 'ok')

test('sends, appends and puts keep their order across the death of the leader', async (t) => {
  const { index, pid } = await leader(), db = await openAt(t, index), [room, stream, key] = ['room', 'log', 'zz'].map(unique), bodies = numbers(200)
  const signingKey = readFileSync(`${dir}/ES256.key`), ada = () => db.withCredential(v.signToken(signingKey, { role: 'user', user: 'ada' }))
  await db.conversations.setMembers(room, { set: ['ada'], record: 'created' })
  const appenders = [
    (body) => db.streams.append(stream, body),
    (body) => db.streams.append(stream, { body, clientId: body }, { rememberMs: 600_000 }),
    (body) => db.streams.appendMany([{ stream, records: [body] }]),
    (body) => db.commit({ appends: [{ stream, records: [body] }] }),
  ]
  const sends = bodies.map((body) => ada().conversations.send(room, '', body)), appends = bodies.map((body, i) => appenders[(i >> 1) % 4](body))
  const puts = bodies.map((body, i) => i % 2 ? db.put(key, body) : db.delete(key))
  await sends[20]
  process.kill(pid, 'SIGKILL')
  await Promise.all([...sends, ...appends, ...puts])
  assert.deepEqual(texts(await all(db.streams.records(room, { after: 1 })), 'body'), bodies)
  assert.deepEqual(texts(await all(db.streams.records(stream)), 'body'), bodies)
  assert.ok((await Promise.all(puts)).filter((_, i) => i % 2).every(({ version }, i, list) => i === 0 || version > list[i - 1].version))
  assert.equal(String((await db.get(key)).value), bodies.at(-1))
  await leader()
})

test('waiting appends share requests, but not their refusals', async (t) => {
  const db = open(t), stream = unique('log'), bodies = numbers(1000), refused = []
  const appended = await Promise.all(bodies.map((body, i) => {
    if (i === 510) refused.push(outcomes([db.streams.append(stream, 'x', { expectLastSeq: 1 }), db.streams.append(stream, Buffer.alloc(2 << 20))]))
    return db.streams.append(stream, [body, body])
  }))
  assert.deepEqual(await refused[0], ['StreamConflictError', 'TooLargeError'])
  assert.deepEqual(appended.map((a) => [a.firstSeq, a.lastSeq]), bodies.map((_, i) => [2 * i + 1, 2 * i + 2]))
  assert.deepEqual(texts(await all(db.streams.records(stream)), 'body'), bodies.flatMap((body) => [body, body]))
  assert.ok(new Set(appended.map((a) => a.version)).size < 30)
})

/** Returns a client behind a proxy, and a conversation of ada. Each round trip needs at least one of the packets that `packets` counts. */
async function behindProxy(t) {
  const proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: [proxy.endpoint], attemptTimeoutMs: patienceMs }), room = unique('room')
  await db.conversations.setMembers(room, { set: ['ada'], record: 'created' })
  return { proxy, db, room, packets: () => proxy.sent.flat().length }
}

test('waiting sends share round trips, and each has its own result', async (t) => {
  const { db, room, packets } = await behindProxy(t), bodies = numbers(1000), others = []
  const send = (body, clientId = body) => db.conversations.send(room, 'ada', { body, clientId })
  const sent = await Promise.all(bodies.map((body, i) => {
    if (i === 500) others.push(send('7'), outcomes([send('another body', '8'), send('x', 'x'.repeat(300)), send(Buffer.alloc(2 << 20), 'large')]))
    return send(body)
  }))
  assert.deepEqual(sent.map(({ seq, duplicate }) => [seq, duplicate]), bodies.map((_, i) => [i + 2, false]))
  assert.deepEqual(await others[0], { ...sent[7], duplicate: true })
  assert.deepEqual(await others[1], ['StreamConflictError', 'TooLargeError', 'TooLargeError'])
  assert.deepEqual(texts(await all(db.streams.records(room, { after: 1 })), 'body'), bodies)
  assert.ok(packets() < 300, `${packets()} packets`)
})

test('writes whose answers are lost take effect once, and in order', async (t) => {
  const { proxy, db, room } = await behindProxy(t), direct = open(t), [stream, key] = ['log', 'zz'].map(unique), bodies = numbers(300)
  await Promise.all(numbers(20).map(() => db.put(key, '0'))) // opens the pipe
  proxy.dropping = true
  const writes = bodies.map((body, i) => [
    db.conversations.send(room, 'ada', body),
    i % 2 ? db.streams.appendMany([{ stream, records: [body] }]).then(([{ reason }]) => { assert.ifError(reason) }) : db.streams.append(stream, body),
    i % 3 ? db.add(key, 1) : db.setMax(key, i),
  ])
  await until('sends are stored whose answers are lost', async () => (await direct.streams.head(room)).lastSeq > 20)
  proxy.cut()
  await Promise.all(writes.flat())
  assert.deepEqual(texts(await all(db.streams.records(room, { after: 1 })), 'body'), bodies)
  assert.deepEqual(texts(await all(db.streams.records(stream)), 'body'), bodies)
  assert.equal(String((await db.get(key)).value), '299')
})

test('a write that is aborted after it has followed another one is in doubt', async (t) => {
  const { proxy, db } = await behindProxy(t), direct = open(t), key = unique('zz'), abort = new AbortController()
  await Promise.all(numbers(20).map((value) => db.put(key, value)))
  proxy.dropping = true
  const [first, second] = [db.put(key, 'first'), outcomes([db.put(key, 'second', { signal: abort.signal })])]
  await until('both are stored', async () => String((await direct.get(key)).value) === 'second')
  abort.abort()
  assert.deepEqual(await second, ['AmbiguousError'])
  proxy.cut()
  assert.equal((await first).duplicate, true)
  assert.equal(String((await db.get(key)).value), 'second')
})

/** Returns a client of a node that answers writes when `serve` has returned, and the values that have arrived. */
async function scripted(t, serve, options) {
  const seen = [], endpoints = await scriptedNode(t, (name, request) => {
    if (name === 'Locate') return undefined
    seen.push(String(request.value ?? request.body ?? name))
    return serve(seen.at(-1))
  })
  return { seen, db: open(t, { endpoints, credential: 'c', plaintext: true, attemptTimeoutMs: patienceMs, ...options }) }
}

const never = () => new Promise(() => {})

test('a queue that moves may take longer than the timeout', async (t) => {
  const { db, seen } = await scripted(t, () => sleep(4), { timeoutMs: 3000 })
  await Promise.all(numbers(1000).map((value) => db.put('k', value)))
  assert.deepEqual(seen, numbers(1000))
})

test('a queue that is stuck fails unsent after one timeout', async (t) => {
  const { db, seen } = await scripted(t, (value) => value === '0' ? never() : undefined, { timeoutMs: 4000 })
  assert.deepEqual(await outcomes(numbers(20).map((value) => db.put('k', value))), ['AmbiguousError', ...Array(19).fill('TimeoutError')])
  await db.put('k', 'later')
  assert.deepEqual([...new Set(seen)], ['0', 'later'])
})

test('only writes to the same target wait, until an abort or a close', async (t) => {
  const { db, seen } = await scripted(t, (value) => ['held', 'Add'].includes(value) ? never() : undefined)
  const first = new AbortController(), second = new AbortController()
  const puts = outcomes([db.put('k', 'held', { signal: first.signal }), db.put('k', 'unsent', { signal: second.signal }), db.withCredential('c').put('k', 'third')])
  const rest = outcomes([db.conversations.send('k', 'ada', 'held'), db.conversations.send('k', 'ada', 'unsent'), db.add('n', 1), db.add('n', 1), db.put('n', 'unsent')])
  await until('the first writes and both additions have arrived', () => seen.length === 4)
  second.abort()
  await Promise.all([db.put('other', 'v'), db.withCredential('other').put('k', 'v'), db.conversations.send('k', 'tom', 'v'),
    db.conversations.send('other', 'ada', 'v'), db.streams.append('k', 'v'), db.txn((tx) => tx.put('k', 'v')), db.get('k')])
  assert.ok(!seen.includes('third'))
  first.abort()
  assert.deepEqual(await puts, ['AmbiguousError', 'AbortError', 'ok'])
  db.close()
  assert.deepEqual(await rest, ['AmbiguousError', 'ClosedError', 'AmbiguousError', 'AmbiguousError', 'ClosedError'])
  assert.ok(!seen.includes('unsent'))
})

test('without the order, a write passes an earlier one', async (t) => {
  const { db } = await scripted(t, (value) => value === 'held' ? never() : undefined, { ordered: false })
  assert.equal(await Promise.race(['held', 'v'].map((value) => db.put('k', value).then(() => value))), 'v')
})

test('a full queue refuses further writes', async (t) => {
  const { db } = await scripted(t, () => undefined), { order, writer } = db.caller
  for (let i = 0; i <= 100_000; i++) order.enter(writer, [{ name: 'kfull' }])
  await assert.rejects(db.commit({ mutations: ['free', 'full'].map((key) => ({ key, value: 'v' })) }), v.ThrottledError)
  await db.put('free', 'v')
})

test('steady writes recover from a timeout, although the node stays slow', async (t) => {
  const { db } = await scripted(t, (value) => value === '0' ? never() : sleep(2000), { timeoutMs: 6000 })
  let served = false
  for (let i = 0; !served; i++) {
    assert.ok(i < 250, 'no write has succeeded')
    db.put('k', String(i)).then(() => { served = true }, () => {})
    await sleep(100)
  }
})

test('a stream that is stuck costs waiting batches one timeout together', async (t) => {
  const seen = { stuck: new Set(), fine: new Set() }
  const endpoints = await scriptedNode(t, (_, { appends = [] }) => ({
    outcomes: appends.map(({ stream, records }) => {
      seen[stream].add(String(records[0].body))
      const refused = String(stream) === 'stuck' && !seen.stuck.has('later')
      return refused ? { error: { kind: { case: 'throttled', value: { retryAfterMs: 100n } } } } : { appended: {} }
    }),
  }))
  const db = open(t, { endpoints, credential: 'c', plaintext: true, timeoutMs: 4000, attemptTimeoutMs: patienceMs })
  const fanOut = async (body) => texts(await db.streams.appendMany(['stuck', 'fine'].map((stream) => ({ stream, records: [body] }))), 'status')
  const batches = numbers(5).map(fanOut), later = batches[0].then(() => fanOut('later'))
  assert.deepEqual(await Promise.all([...batches, later]), [...Array(5).fill(['rejected', 'fulfilled']), ['fulfilled', 'fulfilled']])
  assert.deepEqual([[...seen.stuck], [...seen.fine]], [['0', 'later'], [...numbers(5), 'later']])
})
