import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as v from 'vipkv'
import * as released from 'vipkv-0.4.0'
import { all, demo, open, patienceMs, unique } from './cluster.mjs'

test('annotations are written, read and watched', { timeout: patienceMs }, async (t) => {
  const db = open(t), c = db.conversations, room = unique('room'), ada = unique('ada'), annotations = true
  await c.setMembers(room, { set: [ada], record: 'created' })
  const { token } = await db.changes({ stream: room })
  const own = { seq: 1, user: ada, value: Buffer.from('👍'), version: (await c.annotate(room, ada, 1, '👍', { ifVersion: 0n })).version }
  const title = { seq: 0, user: '', value: Buffer.from('Lunch'), version: (await c.annotate(room, '', 0, 'Lunch')).version }
  await assert.rejects(c.annotate(room, ada, 1, 'x', { ifVersion: 0n }), v.ConditionFailedError)
  await assert.rejects(c.annotate(room, ada, 1, 'x', { ifVersion: undefined }), /ifVersion: is undefined/)
  await assert.rejects(c.annotate(room, ada, 1), v.InvalidArgumentError)
  await assert.rejects(c.annotate(room, ada, 1, 'x'.repeat(257)), v.TooLargeError)
  await assert.rejects(c.annotate(room, 'eve', 1, 'x'), v.NotMemberError)

  for (const page of [await c.historyPage(room, ada, { annotations }), await db.streams.read(room, { annotations })]) {
    assert.deepEqual([page.annotation, page.records[0].annotations], [title, [own]])
  }
  assert.deepEqual((await all(c.history(room, ada, { annotations })))[0].annotations, [own])
  assert.equal((await all(c.history(room, ada)))[0].annotations, undefined)
  assert.deepEqual((await all(c.inbox(ada, { annotations }))).map((e) => [e.unread, e.annotation]), [[1, title]])

  await c.annotate(room, ada, 1, '', { ifVersion: own.version })
  const changes = []
  for await (const batch of db.watch({ stream: room, annotations }, { token })) if (changes.push(...batch.changes) >= 3) break
  assert.deepEqual(changes.map((e) => `${e.kind} ${e.annotation.seq}=${e.annotation.value} ${e.deleted}`).sort(),
    ['annotation 0=Lunch false', 'annotation 1= true', 'annotation 1=👍 false'])
})

test('a device that syncs has the annotations of a live one', { timeout: patienceMs }, async (t) => {
  const { conversations: c } = open(t), room = unique('room'), [ada, bob, cy] = ['ada', 'bob', 'cy'].map(unique), o = { annotations: true }
  const live = new Map(), away = new Map(), following = new v.FollowState(), syncing = new v.SyncState()
  const sync = async () => { for await (const update of c.sync(ada, syncing, o)) v.applyAnnotations(update, away) }
  await c.setMembers(room, { set: [ada, bob, cy], record: 'created' })
  await c.send(room, ada, 'hi')
  for (const [user, seq] of [['', 0], [bob, 1], [bob, 2], [cy, 2]]) await c.annotate(room, user, seq, 'x')
  await sync()
  const steps = [() => c.annotate(room, ada, 2, 'y'), () => c.annotate(room, bob, 1, ''), () => c.eraseUser(cy)]
  for await (const update of c.followInbox(ada, following, o)) {
    v.applyAnnotations(update, live)
    assert.equal(String(update.annotation.value), 'x')
    if (!await steps.shift()?.()) break
  }
  await sync()
  assert.deepEqual([...live.values()].map((list) => list.map((a) => a.user)), [[ada, bob]])
  assert.deepEqual(away, live)
  assert.deepEqual(v.FollowState.parse(JSON.stringify(following)), following)
})

test('a device with the package of 0.4.0 follows an annotated conversation', { timeout: patienceMs }, async (t) => {
  const { conversations: c } = open(t), room = unique('room'), [ada, bob] = ['ada', 'bob'].map(unique), seen = []
  const old = released.connect({ endpoints: demo.endpoints, credential: demo.credential, timeoutMs: patienceMs })
  t.after(() => old.close())
  const annotate = (value) => Promise.all([c.annotate(room, '', 0, value), c.annotate(room, bob, 1, value)])
  await c.setMembers(room, { set: [ada, bob], record: 'created' })
  await annotate('x')
  for await (const update of old.conversations.followInbox(ada, new released.FollowState())) {
    if (update.records.length === 0) continue
    if (seen.push(...update.records.map((r) => `${r.body} ${update.unread}`)) > 1) break
    for (const value of ['y', '']) await annotate(value)
    await c.send(room, bob, 'bye')
  }
  assert.deepEqual(seen, ['created 1', 'bye 2'])
})
