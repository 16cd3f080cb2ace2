import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as v from 'vipkv'
import { all, open, patienceMs, unique } from './cluster.mjs'

test('each call that names a record takes its epoch', { timeout: patienceMs }, async (t) => {
  const { streams: s, conversations: c } = open(t), room = unique('room')
  await c.setMembers(room, { set: ['ada'], record: 'created' })
  for (const call of [
    (m, o) => all(s.records(room, o)), (m, o) => all(c.history(room, 'ada', o)), (m, o) => s.replace(room, m, 'x', o),
    (m, o) => s.redact(room, m.seq, o), (m, o) => s.truncate(room, m.seq, o), (m, o) => c.edit(room, 'ada', m, 'x', o),
    (m, o) => c.recall(room, 'ada', m.seq, o), (m, o) => c.annotate(room, 'ada', m.seq, 'x', o),
  ]) {
    const sent = await c.send(room, 'ada', 'hello')
    await assert.rejects(call(sent, { expectEpoch: Buffer.alloc(16) }), v.StreamConflictError)
    await call(sent, { expectEpoch: sent.epoch })
  }
})

test('an iteration does not continue in another epoch', { timeout: patienceMs }, async (t) => {
  const { streams } = open(t), log = unique('log'), records = streams.records(log, { reverse: true })
  await streams.append(log, Array(1001).fill('x'))
  await records.next()
  await streams.delete(log)
  await streams.append(log, 'new')
  await assert.rejects(all(records), /between two pages/)
})

test('a consumer goes on in another branch, with a warning', { timeout: patienceMs }, async (t) => {
  const db = open(t), log = unique('log'), cursor = unique('cursor'), got = []
  const { epoch } = await db.streams.append(log, ['a', 'b'])
  await db.streams.truncate(log, 2)
  await db.put(cursor, `1/${epoch.fill(0, 8).toString('hex')}`)
  await assert.rejects(db.consumeRecords(log, { cursor, onWarning: (w) => got.push(w.cause.name) }, (tx, [record]) => {
    throw new Error(`record ${record.seq}`)
  }), /record 2/)
  assert.deepEqual(got, ['BranchWarning'])
})
