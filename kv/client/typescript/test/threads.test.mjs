// Labels, threads and filters, and sends and changes of members in transactions.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import * as v from 'vipkv'
import { all, demo, dir, open, patienceMs, Proxy, texts, unique, until } from './cluster.mjs'
import { refusal, scriptedNode } from './scripted.mjs'

const slow = { timeout: patienceMs }

/**
 * Returns a client, and a conversation of ada and bob that has one record.
 * @param {import('node:test').TestContext} t
 */
async function start(t) {
  const db = open(t), c = db.conversations, room = unique('room')
  await c.setMembers(room, { set: ['ada', 'bob'], record: 'created' })
  return { db, c, room }
}

test('a history is filtered, and counts the replies of its threads', slow, async (t) => {
  const { db, c, room } = await start(t), { seq: root } = await c.send(room, 'ada', 'lunch?', { labels: ['poll'] })
  const reply = { labels: [v.threadLabel(root)], quiet: true }
  const [yes, no] = await Promise.all([c.send(room, 'bob', 'yes', reply), c.send(room, 'bob', 'no', reply), c.send(room, 'bob', 'bye')])
  await c.recall(room, 'bob', no.seq)
  const bob = db.withCredential(v.signToken(readFileSync(`${dir}/EdDSA.key`), { role: 'user', user: 'bob' })).conversations
  const bodies = async (options) => texts(await all(bob.history(room, '', options)), 'body')
  assert.deepEqual(await bodies({ label: 'poll' }), ['lunch?'])
  assert.deepEqual(await bodies({ sender: 'bob', hideReplies: true }), ['bye'])
  const thread = await all(bob.history(room, '', { label: v.threadLabel(root) }))
  assert.deepEqual(thread.map((r) => [r.seq, r.root, r.labels, r.quiet]), [yes, no].map(({ seq }) => [seq, root, reply.labels, true]))

  const first = await bob.historyPage(room, '', { hideReplies: true, replies: true, reverse: true, limit: 1 }), second = await bob.historyPage(room, '', first.next)
  assert.deepEqual([first.threads.size, texts(second.records, 'body')], [0, ['lunch?']])
  assert.deepEqual(second.threads.get(root),
    { root, replies: 1, lastReplySeq: yes.seq, lastReplyMs: thread[0].timeMs, version: thread[1].version, atLeast: false })
  for (const options of [{ sender: '' }, { label: 7 }, { replies: true }]) await assert.rejects(bodies(options), v.InvalidArgumentError)
  await assert.rejects(c.send(room, 'ada', 'x', { labels: [v.threadLabel(99)] }), v.StreamConflictError)
  await assert.rejects(c.send(room, 'ada', 'x', { labels: [...'abcde'] }), v.TooLargeError)
  assert.throws(() => v.threadLabel(0), v.InvalidArgumentError)
})

test('a live device and one that syncs count the replies as the history does', slow, async (t) => {
  const { conversations: c } = open(t), room = unique('room'), ada = unique('ada'), reply = { labels: [v.threadLabel(1)], quiet: true }
  const live = new Map(), away = new Map(), syncing = new v.SyncState(), count = (threads) => threads.has(1) ? [threads.get(1).replies, threads.get(1).lastReplySeq] : []
  await c.setMembers(room, { set: [ada, 'bob'], record: 'created' })
  const updates = c.followInbox(ada, new v.FollowState(), { replies: true, signal: t.signal })
  for (const [step, expected] of [
    [() => c.send(room, 'bob', '2', reply), [1, 2]],
    [() => c.send(room, 'bob', '3', reply), [2, 3]],
    [async () => c.edit(room, 'bob', await c.send(room, 'bob', '4', reply), '4!'), [3, 4]],
    [() => c.recall(room, 'bob', 4), [2, 3]],
    [() => c.setState(room, ada, { hide: [2] }).then(() => c.recall(room, 'bob', 2)), [1, 3]],
    [async () => { // the first state that the live device reads hides the reply already
      await c.setState(room, ada, { hide: [3] })
      await c.send(room, 'bob', '5', reply)
      await c.setState(room, ada, { hide: [5] })
    }, [2, 5]],
  ]) {
    await step()
    while (String(count(live)) !== String(expected)) v.applyThreads((await updates.next()).value, live)
    for await (const update of c.sync(ada, syncing, { replies: true })) v.applyThreads(update, away)
    assert.deepEqual([count(away), count((await c.historyPage(room, ada, { replies: true })).threads)], [expected, expected])
  }
  await updates.return()
})

test('imported records keep their labels, and are found by their times', slow, async (t) => {
  const { conversations: c } = open(t), room = unique('room')
  await c.importRecords(room, [{ body: 'a', timeMs: 1000 }, { body: 'b', timeMs: 2000, labels: [v.threadLabel(1)], quiet: true }, { body: 'c', timeMs: 3000 }])
  await c.setMembers(room, { set: [{ user: 'ada', firstSeq: 1 }] })
  assert.deepEqual((await all(c.history(room, 'ada', { sinceMs: 2000, untilMs: 3000 }))).map((r) => [r.seq, r.root, r.quiet]), [[2, 1, true]])
  assert.deepEqual(await all(c.history(room, 'ada', { untilMs: 0 })), [])
})

test('a send can expect a number and an epoch, and leave the cursor alone', slow, async (t) => {
  const { c, room } = await start(t), message = { body: 'x', clientId: 'm1' }
  await assert.rejects(c.send(room, 'ada', message, { expectLastSeq: 0 }), v.StreamConflictError)
  await assert.rejects(c.send(room, 'ada', message, { expectEpoch: Buffer.alloc(16) }), v.StreamConflictError)
  const sent = await c.send(room, 'ada', message, { expectLastSeq: 1, keepCursor: true })
  assert.deepEqual(await c.send(room, 'ada', message, { expectLastSeq: 1, expectEpoch: sent.epoch }), { ...sent, duplicate: true })
  assert.equal((await c.historyPage(room, 'ada')).member.readSeq, 0)
})

test('a transaction sends and changes members together with its keys, or not at all', slow, async (t) => {
  const db = open(t), c = db.conversations, room = unique('room'), key = unique('paid')
  const made = await db.txn((tx) => {
    tx.send(room, 'ada', 'welcome', { labels: ['greeting'], notify: ['bob'] })
    tx.setMembers(room, { set: ['ada', 'bob'] }, [{ user: 'ada', version: 0n }])
  })
  assert.deepEqual([made.sent.map((s) => [s.seq, s.version]), made.membersChanged.map((m) => m.version)], [[[1, made.version]], [made.version]])
  const { records: [record], badge, member: bob } = await c.historyPage(room, 'bob', { badge: true })
  assert.deepEqual([record.sender, record.labels, badge.mentions], ['ada', ['greeting'], 1])

  let runs = 0
  const pay = (user, conditions) => db.txn(async (tx) => {
    runs++
    await Promise.all([tx.get(key), all(tx.scan({ prefix: key }))])
    tx.put(key, user)
    tx.send(room, user, 'paid', {}, conditions)
  })
  await assert.rejects(pay('eve'), v.NotMemberError)
  await assert.rejects(pay('bob', [{ user: 'bob', version: 0n }]), v.ConditionFailedError)
  assert.deepEqual([runs, await db.get(key)], [3, undefined])
  assert.equal((await pay('bob', [bob])).version, (await db.get(key)).version)

  const commit = (version) => db.commit({
    sends: [{ stream: room, user: 'ada', message: 'bye, Bob', quiet: true, conditions: [bob] }],
    memberChanges: [{ stream: room, remove: ['bob'], conditions: [{ user: 'ada', version }] }],
  })
  await assert.rejects(commit(0n), { name: 'ConditionFailedError', index: 1 })
  assert.equal((await commit(made.version)).sent[0].seq, 3)
  assert.deepEqual(texts(await all(c.members(room)), 'user'), ['ada'])
  await assert.rejects(db.txn((tx) => tx.send(room, 'ada', 'x', { requestId: Buffer.alloc(16) })), /unknown property "requestId"/)
})

test('a consumer passes over an answer whose sender may not write', slow, async (t) => {
  const { db, c, room } = await start(t), jobs = unique('jobs'), stop = new AbortController(), causes = []
  await db.streams.append(jobs, ['eve', 'ada'])
  const onFailure = { attempts: 1, skip: true, report: ({ action, cause }) => causes.push(`${action} ${cause.name}`) }
  const consumer = db.consumeRecords(jobs, { cursor: unique('cursor'), initialState: true, limit: 1, onFailure, signal: stop.signal },
    (tx, [job]) => tx.send(room, String(job.body), 'done'))
  await Promise.race([consumer, until('ada has answered', async () => (await c.historyPage(room, 'ada')).head.lastSeq === 2)])
  stop.abort()
  await assert.rejects(consumer, { name: 'AbortError' })
  assert.deepEqual(causes, ['skip NotMemberError'])
})

test("all kinds of a sender's sends keep their order, and take effect once although answers are lost", slow, async (t) => {
  const { c, room } = await start(t), proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: [proxy.endpoint] })
  const kinds = [
    (body) => db.conversations.send(room, 'ada', body), (body) => db.conversations.send(room, 'ada', body, { labels: ['l'], notify: ['bob'] }),
    (body) => db.commit({ sends: [{ stream: room, user: 'ada', message: body }] }),
  ]
  const bodies = Array.from({ length: 60 }, (_, i) => String(i)), sendAll = (some) => Promise.all(some.map((body, i) => kinds[(i + 1) % 3](body)))
  await sendAll(bodies.slice(0, 30))
  proxy.dropping = true
  const later = sendAll(bodies.slice(30))
  await until('a send has taken effect', async () => (await c.historyPage(room, 'ada')).head.lastSeq > 31)
  proxy.cut()
  assert.equal((await later)[0].duplicate, true)
  assert.deepEqual(texts(await all(c.history(room, 'ada', { after: 1 })), 'body'), bodies)
})

test('an older node refuses what is new, and gets its own calls for the rest', slow, async (t) => {
  const known = ['Locate', 'Send', 'Import', 'Commit', 'History']
  const endpoints = await scriptedNode(t, (method) => { if (!known.includes(method)) throw refusal(12, `unknown method ${method}`) })
  const db = open(t, { endpoints, credential: 'any', plaintext: true }), c = db.conversations
  await c.send('s', 'u', 'x', { labels: [], quiet: false, keepCursor: false, notify: [], rememberMs: 1000 })
  await c.importRecords('s', [{ body: 'x', labels: [], quiet: false }])
  await db.commit({ mutations: [{ key: 'k', value: 'v' }], sends: [], memberChanges: [] })
  await c.historyPage('s', 'u', { hideReplies: false, replies: false })
  await Promise.all([
    ...[{ labels: ['l'] }, { quiet: true }, { keepCursor: true }, { notify: ['v'] }, { followers: ['v'] }, { expectLastSeq: 0 }, { expectEpoch: Buffer.of(1) }]
      .map((options) => c.send('s', 'u', 'x', options)),
    ...[{ label: 'l' }, { sender: 'u' }, { sinceMs: 1 }, { untilMs: 0 }, { hideReplies: true }, { replies: true }].map((options) => c.historyPage('s', 'u', options)),
    c.importRecords('s', [{ body: 'x', quiet: true }]), c.importRecords('s', [{ body: 'x', labels: ['l'] }]),
    db.txn((tx) => tx.send('s', 'u', 'x')), db.txn((tx) => tx.setMembers('s', { set: ['u'] })),
    c.setState('s', 'u', { muted: true }), c.markThreadRead('s', 'u', 1, 2),
  ].map((call) => assert.rejects(call, /too old for .*: upgrade all nodes/)))
})

test('after a lost answer, only a refusal that lasts ends the doubt', slow, async (t) => {
  const failed = (index) => refusal(9, 'false', { case: 'conditionFailed', value: { index } }), full = refusal(3, 'full', { case: 'tooLarge', value: {} })
  const commit = (db) => db.commit({ memberChanges: [{ stream: 's', set: ['u'], conditions: [{ user: 'u', version: 0n }, { user: 'v', version: 7n }] }] })
  const setState = (ifVersion) => (db) => db.conversations.setState('s', 'u', { muted: true, ifVersion })
  const conflict = refusal(9, 'conflict', { case: 'streamConflict', value: { lastSeq: 5n } })
  const send = (expectLastSeq) => (db) => db.conversations.send('s', 'u', 'x', { expectLastSeq })
  let errors = []
  const endpoints = await scriptedNode(t, (method) => { if (method !== 'Locate') throw errors.shift() })
  const db = open(t, { endpoints, credential: 'any', plaintext: true, attemptTimeoutMs: patienceMs })
  for (const [call, last, expected] of [
    [commit, failed(0), v.UnresolvedError], [commit, failed(1), v.ConditionFailedError], [commit, full, v.UnresolvedError],
    [setState(0n), failed(0), v.AmbiguousError], [setState(7n), failed(0), v.ConditionFailedError], [setState(7n), full, v.AmbiguousError],
    [send(3), conflict, v.StreamConflictError], [send(7), conflict, v.AmbiguousError],
  ]) {
    errors = [refusal(14, 'lost'), last]
    await assert.rejects(call(db), expected)
  }
})
