// The private states of members, and the badges that honour them.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import * as v from 'vipkv'
import { all, dir, open, patienceMs, unique } from './cluster.mjs'
import { scriptedNode } from './scripted.mjs'

const slow = { timeout: patienceMs }

test('a state is private, and counts in the totals', slow, async (t) => {
  const db = open(t), c = db.conversations, room = unique('room'), [ada, bob] = ['ada', 'bob'].map(unique)
  const own = db.withCredential(v.signToken(readFileSync(`${dir}/EdDSA.key`), { role: 'user', user: ada })).conversations
  await c.setMembers(room, { set: [ada, bob], record: 'created' })
  await c.send(room, bob, '@ada', { notify: [ada] })
  await c.send(room, bob, 'reply', { labels: [v.threadLabel(2)], quiet: true, followers: [ada] })
  const { version } = await own.setState(room, '', { muted: true, hide: [1], data: 'draft', ifVersion: 0n })
  const { conversations: [{ member, badge }], totalBadge, totalMentions, totalReplies } = await own.inboxPage('', { badges: true })
  assert.deepEqual(member.state, {
    muted: true, unreadFrom: 0, hidden: [{ first: 1, last: 1 }], data: Buffer.from('draft'), version, changed: version, hiddenSince: version,
    notices: [{ seq: 2, root: 0, mention: true }, { seq: 3, root: 2, mention: false }],
  })
  assert.deepEqual([badge.count, badge.mentions, badge.replies, totalBadge, totalMentions, totalReplies], [1, 1, 1, 0, 1, 1])
  assert.deepEqual([1, 2].map((seq) => v.isHidden(member, seq)), [true, false])
  assert.deepEqual((await all(c.members(room, { states: true }))).map((m) => m.state?.muted), [true, undefined])
  assert.deepEqual((await all(own.members(room))).map((m) => m.state), [undefined, undefined])
  await assert.rejects(all(own.members(room, { states: true })), v.PermissionDeniedError)

  await assert.rejects(own.setState(room, '', { data: '', ifVersion: 0n }), v.ConditionFailedError)
  await assert.rejects(own.setState(room, '', { data: '', ifVersion: undefined }), /ifVersion: is undefined/)
  await assert.rejects(own.setState(room, '', { hide: [{ first: 2 }] }), /last: is missing/)
  await assert.rejects(own.setState(room, '', { hide: [2], expectEpoch: Buffer.alloc(16) }), v.StreamConflictError)
  await assert.rejects(own.markThreadRead(room, '', 2, 3, { expectEpoch: Buffer.alloc(16) }), v.StreamConflictError)
  await own.setState(room, '', { muted: false, data: '', hide: [{ first: 2, last: Infinity }], ifVersion: version })
  const { records, member: { state } } = await own.historyPage(room, '')
  assert.deepEqual([records, state.muted, state.data.length, state.hidden, state.notices], [[], false, 0, [{ first: 1, last: 3 }], []])
})

for (const badges of [true, false]) {
  test(`a live device and one that syncs agree with the inbox, ${badges ? 'with' : 'without'} badges`, slow, async (t) => {
    const db = open(t), c = db.conversations, room = unique('room'), [ada, bob] = ['ada', 'bob'].map(unique), o = { badges, annotations: true }
    const view = ({ member: { readSeq, state }, badge }) => ({ readSeq, state, badge: badge && [badge.count, badge.preview?.seq, badge.mentions, badge.replies] })
    const reply = { labels: [v.threadLabel(2)], quiet: true, followers: [ada] }, syncing = new v.SyncState(), reactions = new Map(), seen = []
    let following = new v.FollowState(), updates, live, away
    const restart = async () => {
      await updates?.return()
      const stored = v.FollowState.parse(JSON.stringify(following))
      assert.deepEqual(stored.toJSON(), following.toJSON())
      updates = c.followInbox(ada, following = stored, { ...o, signal: t.signal })
    }
    await restart()
    for (const [step, expected] of [ // count, preview, mentions, replies
      [() => c.setMembers(room, { set: [ada, bob], record: 'created' }), [1, 1, 0, 0]],
      [() => c.send(room, bob, '2', { notify: [ada] }), [2, 2, 1, 0]],
      [() => c.send(room, bob, '3', reply), [2, 2, 1, 1]],
      [() => c.send(room, ada, '4', { keepCursor: true }), [3, 4, 1, 1]],
      [() => c.markRead(room, ada, Infinity), [0, 4, 0, 1]],
      [() => c.setState(room, ada, { unreadFrom: 2, data: 'draft' }), [2, 4, 0, 1]],
      [() => c.annotate(room, bob, 4, 'x').then(() => c.send(room, bob, '5', { notify: [ada] })), [3, 5, 1, 1]],
      [() => c.setState(room, ada, { hide: [4, 5] }).then(restart), [1, 2, 0, 1]],
      [() => c.recall(room, bob, 5).then(() => c.markThreadRead(room, ada, 2, Infinity)), [1, 2, 0, 0]],
      [() => c.setMembers(room, { set: [{ user: ada, data: 'admin' }] }).then(() => c.send(room, ada, '6')), [0, 6, 0, 0]],
      [() => db.txn((tx) => tx.send(room, bob, '7', { notify: [ada] })), [1, 7, 1, 0]],
      [() => c.recall(room, bob, 7), [0, 6, 0, 0]],
      [() => c.send(room, bob, '8', reply), [0, 6, 0, 1]],
      [() => db.streams.truncate(room, 9), [0, undefined, 0, 0]],
      [() => restart().then(() => c.setState(room, ada, { muted: true })), [0, undefined, 0, 0]],
    ]) {
      await step()
      const stored = view((await c.inboxPage(ada, { badges })).conversations[0])
      assert.deepEqual(stored.badge, badges ? expected : undefined, String(step))
      const annotated = stored.state?.notices.at(-1)?.seq === 5 // record 4, until it is hidden
      while (!isDeepStrictEqual(live, stored) || annotated && !reactions.has(4)) {
        const { value: update } = await updates.next()
        live = view(update)
        seen.push(...update.records.map((r) => `${r.seq} ${r.state}`))
        v.applyAnnotations(update, reactions)
      }
      for await (const update of c.sync(ada, syncing, o)) away = view(update)
      assert.deepEqual(away, stored, String(step))
      assert.equal(reactions.has(4), annotated)
    }
    await updates.return()
    assert.ok(seen.includes('3 appended') && !seen.includes('5 redacted'), seen.join())
  })
}

test('changes of a state keep their order, and a mark as unread also with moves of the cursor', slow, async (t) => {
  const log = []
  const endpoints = await scriptedNode(t, async (method, { seq, data, unreadFrom }) => {
    if (method === 'Locate') return
    const name = method === 'MarkRead' ? `read ${seq}` : unreadFrom ? 'unread' : Buffer.from(data).toString()
    if (name === 'read 1') while (!log.includes('read 2') && !t.signal.aborted) await sleep(5) // they do not wait for each other
    if (['read 1', 'dra', 'unread'].includes(name)) await sleep(50)
    log.push(name)
  })
  const { conversations: c } = open(t, { endpoints, credential: 'any', plaintext: true, attemptTimeoutMs: patienceMs })
  await Promise.all([c.setState('s', 'u', { data: 'dra' }), c.setState('s', 'u', { data: 'draft' })])
  await Promise.all([c.markRead('s', 'u', 1), c.markRead('s', 'u', 2), c.setState('s', 'u', { unreadFrom: 2 }), c.markRead('s', 'u', 3)])
  assert.deepEqual(log, ['dra', 'draft', 'read 2', 'read 1', 'unread', 'read 3'])
})
