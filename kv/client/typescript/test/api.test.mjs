import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import * as v from 'vipkv'
import { all, demo, dir, open, Proxy, texts, unique, until, vipkv } from './cluster.mjs'

const mebibyte = Buffer.alloc(1 << 20, 'x')

test('a wrong argument is refused before anything is sent', async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: proxy.endpoint })
  for (const [call, message] of [
    [() => db.put('k', 'v', { ifVersion: 4711 }), /ifVersion: must be a bigint, not number/],
    [() => db.put('k', 'v', { ifVersion: 0n }), /use ifAbsent/],
    [() => db.put('k', 'v', { ifVersion: undefined }), /ifVersion: is undefined/],
    [() => db.delete('k', { ifVersion: '7' }), /must be a bigint, not string/],
    [() => db.put('k', 'v', { ttl: 5 }), /unknown property "ttl".*ttlMs/],
    [() => db.put('k', 'v', { ttlMs: 0 }), /ttlMs: must not be 0/],
    [() => db.put('k', { a: 1 }), /value: must be a string or a Uint8Array, not object/],
    [() => db.put('k\ud800', 'v'), /lone surrogate/],
    [() => db.get(undefined), /key: must be/],
    [() => db.get('k', { at: Date.now() }), /at: must be a bigint/],
    [() => db.getMany('k'), /keys: must be an array/],
    [() => db.add('k', 0.5), /by: must be a whole number/],
    [() => db.add('k', 2n ** 63n), /64 bits/],
    [() => db.deleteRange({}), /needs a prefix/],
    [() => db.commit({ conditions: [{ key: 'k', version: 5 }] }), /conditions\[0\].version: must be a bigint/],
    [() => db.commit({ mutations: [{ key: 'k' }] }), /exactly one of/],
    [() => db.txn((tx) => tx.put('k', 5)), /value: must be/],
    [() => db.streams.append('s', { text: 'hi' }), /unknown property "text"/],
    [() => db.streams.replace('s', { seq: 1, version: 5 }, 'v'), /record.version: must be a bigint/],
    [() => db.conversations.send('s', undefined, 'hi'), /user: must be a string/],
    [() => db.watch({}).next(), /target: needs/],
    [() => db.watch({ stream: 's' }, { token: 'abc' }).next(), /token: must be a Uint8Array/],
    [() => db.consume({ stream: 's' }, {}, () => {}), /cursor: is missing/],
  ]) await assert.rejects(call, { name: 'InvalidArgumentError', message })
  assert.deepEqual(proxy.sent, [])
  const { credential } = demo
  assert.throws(() => v.connect({ credential }), /VIPKV_ENDPOINTS/)
  assert.throws(() => v.connect({ credential, endpoints: 'https://node:7400' }), /is not host:port/)
  assert.throws(() => v.connect({ credential, endpoints: 'node:7400', plaintext: true }), /loopback/)
  assert.throws(() => v.connect({ endpoints: demo.endpoints, credential: credential.slice(1) }), v.UnauthenticatedError)
  assert.throws(() => v.connect({ endpoints: demo.endpoints, credential: `${credential.slice(0, -8)}00000000` }), /typing error/)
})

test('keys', async (t) => {
  const db = open(t), p = unique('keys'), key = `${p}/größe`
  assert.equal(await db.get(key), undefined)
  const first = await db.put(key, 'a', { ifAbsent: true, ttlMs: 3_600_000 })
  await assert.rejects(db.put(key, 'b', { ifAbsent: true }), { name: 'ConditionFailedError', actualVersion: first.version })
  assert.ok((await db.get(Buffer.from(key))).expiresMs > 0)
  const second = await db.put(key, '', { ifVersion: first.version })
  assert.deepEqual(await db.get(key), { key: Buffer.from(key), value: Buffer.alloc(0), version: second.version, expiresMs: undefined })
  assert.equal(String((await db.get(key, { at: first.version })).value), 'a')
  await db.delete(key, { ifVersion: second.version })

  const requestId = await db.newRequestId()
  assert.equal((await db.add(`${p}/n`, 2n ** 60n, { requestId })).value, 2n ** 60n)
  assert.equal((await db.add(`${p}/n`, 2n ** 60n, { requestId })).duplicate, true)
  assert.equal((await db.setMax(`${p}/n`, 5)).value, 2n ** 60n)
  assert.equal((await db.add(`${p}/rate`, -1, { ttlMs: 3_600_000 })).value, -1n)

  const keys = Array.from({ length: 1100 }, (_, i) => `${p}/many/${String(i).padStart(4, '0')}`)
  await db.commit({ mutations: keys.map((k) => ({ key: k, value: k })) })
  assert.deepEqual(texts(await all(db.scan({ prefix: `${p}/many/` })), 'value'), keys)
  assert.deepEqual(texts(await all(db.scan({ prefix: `${p}/many/`, end: keys[5], reverse: true, limit: 2 })), 'key'), [keys[4], keys[3]])
  assert.deepEqual(texts(await db.getMany([key, ...keys]), 'value'), [undefined, ...keys])
  assert.deepEqual(texts(await Promise.all([...keys, ...keys].map((k) => db.get(k))), 'value'), [...keys, ...keys], 'more than a pipe holds')
  assert.equal(await db.deleteRange({ prefix: `${p}/none` }), 0)
  await db.deleteRange({ prefix: `${p}/many/` })
  assert.deepEqual(texts(await all(db.scan({ prefix: p })), 'key'), [`${p}/n`, `${p}/rate`])
})

test('answers just above 4 MiB, and more than one answer holds', async (t) => {
  const p = unique('large'), keys = [1, 2, 3, 4, 5].map((n) => `${p}/${n}`), db = open(t)
  const value = mebibyte.subarray(keys[0].length)
  await db.commit({ mutations: keys.map((key) => ({ key, value })) })
  for (const [client, n] of [[open(t), 4], [db, 4], [db, 5]]) { // a new client has no pipe yet
    assert.deepEqual((await client.getMany(keys.slice(0, n))).map((item) => item.value.equals(value)), Array(n).fill(true))
  }
  await assert.rejects(db.put(p, Buffer.alloc((1 << 20) + 1)), { name: 'TooLargeError', limit: 1 << 20 })
  await db.deleteRange({ prefix: p })
})

test('a write above the limits of gRPC is too large, and not in doubt', async (t) => {
  await assert.rejects(open(t).put('k', Buffer.alloc(33 << 20)), v.TooLargeError)
})

test('a transaction reads its own writes', async (t) => {
  const db = open(t), p = unique('own'), stream = unique('own')
  await db.commit({ mutations: [...'bdfn'].map((k) => ({ key: `${p}/${k}`, value: '5' })) })
  const pairs = async (items) => (await all(items)).map((item) => `${String(item.key).at(-1)}=${item.value}`).join(' ')
  let escaped
  const result = await db.txn(async (tx) => {
    tx.put(`${p}/a`, '1')
    tx.add(`${p}/a`, 2)
    tx.delete(`${p}/d`)
    tx.put(`${p}/g`, 'new')
    tx.add(`${p}/n`, -3)
    tx.setMax(`${p}/n`, 4)
    tx.add(`${p}/z`, 1)
    tx.append(stream, 'one')
    tx.append(stream, ['two'])
    assert.deepEqual(texts(await tx.getMany([`${p}/a`, `${p}/d`, `${p}/n`]), 'value'), ['3', undefined, '4'])
    assert.equal(await pairs(tx.scan({ prefix: p, reverse: true, limit: 3 })), 'z=1 n=4 g=new')
    await tx.deleteRange({ start: `${p}/f`, end: `${p}/g` })
    escaped = tx
    return pairs(tx.scan({ prefix: p }))
  })
  assert.equal(result.value, 'a=3 b=5 g=new n=4 z=1')
  assert.equal(await pairs(db.scan({ prefix: p })), result.value)
  assert.equal(result.appended[0].lastSeq, 2)
  assert.throws(() => escaped.put(p, ''), /after its function has returned/)
  await assert.rejects(db.txn((tx) => { tx.put(p, 'x'); throw new RangeError() }), RangeError)
  assert.equal(await db.get(p), undefined)
})

test('a transaction runs again only if what it has seen has changed', async (t) => {
  const db = open(t), p = unique('conflict')
  await db.commit({ mutations: [...'bd'].map((k) => ({ key: `${p}/${k}`, value: '' })) })
  const runs = async (read, changed) => {
    let n = 0
    await db.txn(async (tx) => {
      await read(tx)
      if (++n === 1) await db.put(`${p}/${changed}`, '')
      tx.put(`${p}-out`, '')
    })
    return n
  }
  assert.equal(await runs((tx) => tx.get(`${p}/x`), 'x'), 2)
  assert.equal(await runs((tx) => all(tx.scan({ prefix: `${p}/` })), 'y'), 2)
  assert.equal(await runs((tx) => tx.scan({ prefix: `${p}/` }).next(), 'c'), 1)
  assert.equal(await runs((tx) => tx.scan({ prefix: `${p}/` }).next(), 'a'), 2)
  assert.equal(await runs((tx) => tx.add(`${p}/sum`, 0), 'b'), 1)
  const manySpans = (tx) => Promise.all(Array.from({ length: 1010 }, (_, i) => all(tx.scan({ prefix: `${p}/s${i}/` }))))
  assert.equal(await runs(manySpans, 's1009/k'), 2)
})

test('the concurrent reads of a transaction see one moment', async (t) => {
  const db = open(t), keys = [unique('a'), unique('z')]
  let writing = true
  const writer = (async () => { while (writing) await db.commit({ mutations: keys.map((key) => ({ key, add: 1 })) }) })()
  for (let i = 0; i < 30; i++) {
    const { value } = await db.txn((tx) => Promise.all([...keys, ...keys].map((key) => tx.get(key))))
    assert.equal(new Set(texts(value, 'value')).size, 1)
  }
  writing = false
  await writer
})

test('streams', async (t) => {
  const { streams } = open(t), p = unique('streams'), s = `${p}/a`
  const { epoch } = await streams.append(s, Array.from({ length: 1200 }, (_, i) => String(i + 1)), { expectLastSeq: 0 })
  await assert.rejects(streams.append(s, 'x', { expectLastSeq: 5 }), { name: 'StreamConflictError', lastSeq: 1200, epoch })
  for (const duplicate of [false, true]) {
    assert.equal((await streams.append(s, { body: 'once', clientId: 'c' }, { rememberMs: 3_600_000 })).duplicate, duplicate)
  }
  assert.equal((await all(streams.records(s))).length, 1201)
  assert.deepEqual((await all(streams.records(s, { reverse: true, before: 1100, limit: 1001 }))).map((r) => r.seq).slice(-2), [100, 99])
  const [edited, redacted] = await streams.latest(s, 2)
  await streams.replace(s, edited, 'edited')
  await assert.rejects(streams.replace(s, edited, 'again'), v.ConditionFailedError)
  await streams.redact(s, redacted.seq)
  assert.deepEqual((await streams.latest(s, 2)).map((r) => [r.state, String(r.body), r.timeMs]), [['replaced', 'edited', edited.timeMs], ['redacted', '', redacted.timeMs]])
  assert.equal((await streams.seek(s, edited.timeMs)).seq, 1)
  assert.equal(await streams.truncate(s, 11), 11)
  await assert.rejects(streams.read(s, { after: 1 }), { name: 'BelowFloorError', floorSeq: 11 })
  await streams.retain(s, 60_000)
  assert.equal((await streams.head(s)).keepMs, 60_000)
  await assert.rejects(streams.retain(`${p}/none`, 60_000), v.NotFoundError)

  const outcomes = await streams.appendMany([{ stream: s, records: ['x'], expectLastSeq: 1 }, { stream: `${p}/b`, records: ['y'] }])
  assert.deepEqual(outcomes.map((o) => o.reason?.name ?? o.value.lastSeq), ['StreamConflictError', 1])
  assert.deepEqual(texts(await all(streams.list({ prefix: p })), 'stream'), [s, `${p}/b`])
  assert.deepEqual((await streams.heads([`${p}/b`, p])).map((h) => h.exists), [true, false])
  assert.deepEqual((await streams.lastRecords([`${p}/b`, p])).map((l) => l.record?.body.toString()), ['y', undefined])
  assert.deepEqual([await streams.delete(s), await streams.delete(s)], [true, false])
})

test('a conditional change of a member undoes no removal', async (t) => {
  const { conversations: c } = open(t), room = unique('room'), ada = unique('ada')
  await c.setMembersIf(room, { set: [ada], record: 'created' }, [{ user: ada, version: 0n }])
  const asRead = await all(c.members(room))
  await c.setMembersIf(room, { remove: [ada] }, asRead)
  await assert.rejects(c.setMembersIf(room, { set: [{ user: ada, data: 'owner' }] }, asRead), v.ConditionFailedError)
  await assert.rejects(c.setMembersIf(room, { set: [ada] }, [{ user: ada }]), v.InvalidArgumentError)
  assert.deepEqual(await all(c.members(room)), [])
})

test('conversations, and a device that syncs', async (t) => {
  const { conversations: c } = open(t), room = unique('room'), ada = unique('ada'), bob = unique('bob')
  await c.setMembers(room, { set: [ada, { user: bob, data: 'guest' }], record: 'created' })
  const hello = await c.send(room, ada, { body: 'hello', clientId: '1' })
  await assert.rejects(c.send(room, 'eve', 'hi'), v.NotMemberError)
  await assert.rejects(c.edit(room, bob, hello, 'mine'), v.NotSenderError)
  assert.deepEqual((await all(c.inbox(bob, { lastRecords: true }))).map((e) => [e.stream, e.unread, e.lastRecord.sender]), [[room, 2, ada]])

  let stored = JSON.stringify(new v.SyncState())
  const sync = async () => {
    const state = v.SyncState.parse(stored), updates = await all(c.sync(bob, state))
    stored = JSON.stringify(state)
    return updates.map((u) => [u.left ? 'left' : u.reset ? 'reset' : u.unread, ...texts(u.records, 'body')])
  }
  assert.deepEqual(await sync(), [['reset', 'created', 'hello']])
  await c.edit(room, ada, hello, 'hello!')
  await c.recall(room, ada, (await c.send(room, ada, 'oops')).seq)
  const { conversations: [{ unread, badge, timeMs }], totalBadge } = await c.inboxPage(bob, { badges: true })
  assert.deepEqual([unread, badge.count, totalBadge, String(badge.preview.body), timeMs], [3, 2, 2, 'hello!', badge.preview.timeMs])
  assert.deepEqual(await c.markRead(room, bob, 2), { readSeq: 2, unread: 1 })
  assert.deepEqual(await sync(), [[1, 'hello!', '']])
  assert.deepEqual(texts(await all(c.history(room, bob, { reverse: true, limit: 2 })), 'state'), ['redacted', 'replaced'])
  assert.deepEqual((await all(c.members(room))).map((m) => [m.user, m.readSeq, String(m.data)]), [[ada, 3, ''], [bob, 2, 'guest']])
  await c.setMembers(room, { remove: [bob] })
  assert.deepEqual(await sync(), [['left']])
  await c.eraseUser(ada)
  assert.equal((await c.inboxPage(ada)).total, 0)
  assert.throws(() => v.SyncState.parse('{}'), /is not a stored SyncState/)
})

test('an import keeps senders and times', async (t) => {
  const db = open(t), room = unique('room')
  const history = [{ body: 'hi', sender: 'ada', timeMs: 1e12, clientId: '1' }, { body: 'ho', sender: 'bob', timeMs: 1e12 + 1, clientId: '2' }]
  for (const duplicate of [false, true]) assert.equal((await db.conversations.importRecords(room, history)).duplicate, duplicate)
  assert.deepEqual((await all(db.streams.records(room))).map(({ body, sender, timeMs, clientId }) => ({ body: String(body), sender, timeMs, clientId })), history)
  await assert.rejects(db.conversations.importRecords(room, [{ body: 'older', timeMs: 1e12 }]), v.StreamConflictError)
})

test('followInbox delivers each change once, over a broken connection and a restart', async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0]), gateway = open(t, { endpoints: proxy.endpoint }), { conversations: c } = open(t)
  const room = unique('room'), other = unique('room'), ada = unique('ada'), bob = unique('bob')
  await c.setMembers(room, { set: [ada, bob], record: 'old' })
  let state = new v.FollowState(), live = 0, updates = gateway.conversations.followInbox(bob, state, { fromNow: true, onLive: () => live++ })
  const next = async () => {
    const { value: u } = await updates.next()
    return [u.stream, u.left ? 'left' : u.reset ? 'reset' : u.unread, ...texts(u.records, 'body')]
  }
  assert.deepEqual(await next(), [room, 'reset'])
  const one = await c.send(room, ada, 'one')
  assert.deepEqual(await next(), [room, 2, 'one'])
  await c.edit(room, ada, one, 'one!')
  assert.deepEqual(await next(), [room, 2, 'one!'])
  proxy.cut()
  await c.send(room, ada, 'two')
  assert.deepEqual(await next(), [room, 3, 'two'])
  await c.markRead(room, bob, Infinity)
  assert.deepEqual(await next(), [room, 0])
  assert.ok(live >= 2)

  state = v.FollowState.parse(JSON.stringify(state))
  await updates.return()
  await c.send(room, ada, 'three')
  updates = gateway.conversations.followInbox(bob, state)
  assert.deepEqual(await next(), [room, 1, 'three'])
  await c.setMembers(other, { set: [bob], record: 'welcome' })
  assert.deepEqual(await next(), [other, 'reset', 'welcome'])
  await c.setMembers(room, { remove: [bob], record: 'not for Bob' })
  assert.deepEqual(await next(), [room, 'left'])
  await updates.return()
})

test('followInbox begins at a token of the inbox', async (t) => {
  const { conversations: c } = open(t), room = unique('room'), left = unique('room'), user = unique('ada'), got = new Map()
  for (const stream of [room, left]) await c.setMembers(stream, { set: [user], record: 'old' })
  const { token } = await c.inboxPage(user, { sync: true })
  await c.send(room, user, 'new')
  await c.setMembers(left, { remove: [user] })
  for await (const u of c.followInbox(user, new v.FollowState(), { since: token })) {
    if (got.set(u.stream, u.left || texts(u.records, 'body')).size === 2) break
  }
  assert.deepEqual([got.get(room), got.get(left)], [['new'], true])
})

test('loops of followInbox that are not read do not keep others from starting', async (t) => {
  const { conversations: c } = open(t), room = unique('room'), user = unique('ada')
  await c.setMembers(room, { set: [user], record: 'created' })
  const firsts = await Promise.all(Array.from({ length: 40 }, () => c.followInbox(user, new v.FollowState()).next()))
  assert.deepEqual(firsts.map(({ value }) => value.stream), Array(40).fill(room))
})

test('tokens of each algorithm, and their renewal', async (t) => {
  const db = open(t), room = unique('room'), user = unique('ada')
  await db.conversations.setMembers(room, { set: [user], record: 'created' })
  const sign = (algorithm, validMs) => v.signToken(readFileSync(`${dir}/${algorithm}.key`), { role: 'user', user, validMs })
  for (const algorithm of ['EdDSA', 'ES256', 'RS256']) {
    const own = db.withCredential(sign(algorithm))
    await until('the node knows the key and the role', () => own.conversations.send(room, '', algorithm).catch(() => false))
    await assert.rejects(own.get('k'), v.PermissionDeniedError)
  }
  const forged = `${sign('EdDSA').slice(0, -8)}AAAAAAAA`
  await assert.rejects(db.withCredential(forged).conversations.inboxPage(''), v.UnauthenticatedError)
  let calls = 0
  const renewing = open(t, { credential: async () => ++calls === 1 ? forged : sign('EdDSA') })
  await Promise.all([1, 2, 3].map(() => renewing.conversations.inboxPage('')))
  assert.equal(calls, 2)
})

test('a token is used while it is valid, although its renewal fails', async (t) => {
  const monotonic = performance.now.bind(performance)
  let calls = 0, aheadMs = 0
  t.mock.method(performance, 'now', () => monotonic() + aheadMs)
  const { conversations } = open(t).withCredential(() => {
    if (++calls > 1) throw new Error('the token service is down')
    return v.signToken(readFileSync(`${dir}/EdDSA.key`), { role: 'user', user: 'nobody', validMs: 900_000 })
  })
  await conversations.inboxPage('')
  aheadMs = 451_000
  await until('the renewal was tried twice', async () => await conversations.inboxPage('') && calls > 2)
  aheadMs = 900_000
  await assert.rejects(conversations.inboxPage(''), /the token service is down/)
})

test('a watch that is not read loses nothing, and delays no other', async (t) => {
  const db = open(t), stream = unique('watch'), slow = db.watch({ stream }), quick = db.watch({ stream }, { keysOnly: true })
  const seqs = async (watch) => {
    const got = []
    for await (const { changes } of watch) if (got.push(...changes.map((c) => c.record.seq)) >= 8) break
    return got
  }
  const { value: start } = await slow.next()
  await quick.next()
  for (let i = 0; i < 8; i++) await db.streams.append(stream, mebibyte.subarray(1 << 19))
  for (const watch of [quick, slow, db.watch({ stream }, { token: start.token }), db.watch({ stream }, { initialState: true })]) {
    assert.deepEqual(await seqs(watch), [1, 2, 3, 4, 5, 6, 7, 8])
  }
  await db.streams.delete(stream)
})

test('more waiting calls than a connection carries get another one', async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: proxy.endpoint, ca: readFileSync(demo.ca) })
  const prefix = unique('wait'), { token } = await open(t).changes({ prefix })
  const waiting = Promise.all(Array.from({ length: 1100 }, async () => {
    for (;;) {
      const { changes } = await db.changes({ prefix }, { token, waitMs: 30_000 })
      if (changes.length > 0) return changes[0].version
    }
  }))
  await until('there is a second connection', () => proxy.sent.length >= 2)
  const { version } = await db.put(prefix, '')
  assert.deepEqual(new Set(await waiting), new Set([version]))
})

test('an abort ends a call, a watch and a consumer, and close ends the rest', async (t) => {
  const db = open(t), prefix = unique('abort'), stop = new AbortController(), { signal } = stop, { token } = await db.changes({ prefix })
  const [aborted, closed] = [db.watch({ prefix }, { signal }), db.watch({ prefix })]
  await Promise.all([aborted.next(), closed.next()])
  const ended = Promise.all([all(aborted), db.changes({ prefix }, { token, waitMs: 30_000, signal }), db.consume({ prefix }, { cursor: unique('cursor'), signal }, () => {})]
    .map((call) => assert.rejects(call, { name: 'AbortError' })))
  stop.abort()
  await ended
  await assert.rejects(db.put(prefix, '', { signal }), { name: 'AbortError' })
  db.close()
  for (const call of [all(closed), db.get(prefix)]) await assert.rejects(call, v.ClosedError)
})

for (const kind of ['consume', 'consumeRecords']) {
  test(`${kind}: each record has one effect, with two consumers and after a failure`, async (t) => {
    const db = open(t), stream = unique('jobs'), cursor = unique('cursor'), sum = unique('sum'), stop = new AbortController()
    const run = (f, options) => kind === 'consume'
      ? db.consume({ stream }, { cursor, initialState: true, limit: 3, ...options }, (tx, changes) => f(tx, changes.map((c) => c.record)))
      : db.consumeRecords(stream, { cursor, initialState: true, limit: 3, ...options }, f)
    const add = (tx, records) => { for (const record of records) tx.add(sum, Number(record.body)) }
    await db.streams.append(stream, Array(10).fill('1'))
    await assert.rejects(run((tx, records) => {
      add(tx, records)
      if (records.some((record) => record.seq === 5)) throw new RangeError()
    }), RangeError)
    const both = [1, 2].map(() => assert.rejects(run(add, { signal: stop.signal }), { name: 'AbortError' }))
    await db.streams.append(stream, '1000')
    await until('the last record is processed', async () => Number((await db.get(sum))?.value) >= 1000)
    stop.abort()
    await Promise.all(both)
    assert.equal(String((await db.get(sum)).value), '1010')
    assert.match(await vipkv(demo.credential, 'consumer', 'show', cursor), /active/i, 'the Go client understands the cursor')
  })
}

test('consumeRecords reports truncated records, and goes on with resync', async (t) => {
  const db = open(t), stream = unique('jobs'), cursor = unique('cursor'), warnings = []
  const { epoch } = await db.streams.append(stream, ['1', '2', '3', '4'])
  await db.put(cursor, `1/${epoch.toString('hex')}`)
  await db.streams.truncate(stream, 4)
  await assert.rejects(db.consumeRecords(stream, { cursor }, () => {}), v.BelowFloorError)
  await assert.rejects(db.consumeRecords(stream, { cursor, resync: true, onWarning: (w) => warnings.push(w.cause.name) }, (_, records) => {
    throw new Error(`got ${texts(records, 'body')}`)
  }), /got 4/)
  assert.deepEqual(warnings, ['BelowFloorError'])
})
