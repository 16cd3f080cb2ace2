// The failure policies and restarts of consumers.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as v from 'vipkv'
import { all, demo, open, unique, until, vipkv } from './cluster.mjs'

/** Adds up the records, and throws at one that is no number. */
const adding = (sum) => (tx, records) => { for (const { body } of records) tx.add(sum, BigInt(String(body))) }

/** Runs a consumer until a condition holds. */
async function runUntil(start, condition) {
  const stop = new AbortController(), ended = assert.rejects(start(stop.signal), { name: 'AbortError' })
  await Promise.race([ended, until('the consumer has got far enough', condition)]).finally(() => stop.abort())
  await ended
}

for (const kind of ['consume', 'consumeRecords']) {
  test(`${kind}: a change that keeps failing stops the consumer, or becomes a dead letter`, async (t) => {
    const db = open(t), stream = unique('jobs'), cursor = unique('cursor'), sum = unique('sum'), dead = unique('dead'), reports = []
    const run = (policy, signal) => {
      const o = { cursor, initialState: true, signal, onFailure: { attempts: 2, pauseMs: 1, report: (f) => reports.push([f.action, f.changes.length]), ...policy } }
      return kind === 'consume' ? db.consume({ stream }, o, (tx, changes) => adding(sum)(tx, changes.map((c) => c.record))) : db.consumeRecords(stream, o, adding(sum))
    }
    const { version } = await db.streams.append(stream, ['1', 'two', '10', '100'])
    const stopped = await run({}).catch((err) => err)
    assert.ok(stopped instanceof v.BatchError && stopped.cause instanceof SyntaxError, stopped)
    assert.match(stopped.message, /attempt 2 at \[append ".*" record 2\]/)
    assert.deepEqual(reports, [['retry', 4], ['split', 4], ['split', 2], ['split', 2], ['retry', 1]])
    assert.equal(String((await db.get(sum)).value), '1')

    await runUntil((signal) => run({ deadLetter: dead }, signal), async () => String((await db.get(sum)).value) === '111')
    assert.deepEqual((await all(db.streams.records(dead))).map((r) => JSON.parse(r.body)),
      [{ cursor, error: stopped.cause.message, attempts: 2, kind: 'append', version: String(version), stream, seq: 2, data: 'two' }])
  })
}

test('a write that the cluster refuses counts as a failure, and can be skipped', async (t) => {
  const db = open(t), stream = unique('jobs'), p = unique('out'), reports = []
  await db.put(`${p}/text`, 'no number')
  await db.streams.append(stream, ['text', 'n'])
  const onFailure = { attempts: 1, skip: true, report: (f) => reports.push([f.action, f.cause.name]) }
  await runUntil((signal) => db.consumeRecords(stream, { cursor: unique('cursor'), initialState: true, onFailure, signal }, (tx, records) => {
    for (const { body } of records) tx.add(`${p}/${body}`, 1)
  }), () => db.get(`${p}/n`))
  assert.deepEqual(reports, [['split', 'NotNumberError'], ['skip', 'NotNumberError']])
})

test('a dead letter keeps binary data, and data that does not fit into it', async (t) => {
  const db = open(t), key = unique('blob'), cursor = unique('cursor'), dead = unique('dead'), value = Buffer.alloc(1 << 20, 0xff)
  const { version } = await db.put(key, value), onFailure = { attempts: 1, deadLetter: dead, report() {} }
  await runUntil((signal) => db.consume({ prefix: key }, { cursor, initialState: true, onFailure, signal }, () => { throw new Error('no') }),
    async () => (await db.streams.head(dead)).exists)
  const [letter, data] = await all(db.streams.records(dead))
  assert.deepEqual(JSON.parse(letter.body),
    { cursor: btoa(cursor), error: 'no', attempts: 1, kind: 'put', version: String(version), key: btoa(key), data_follows: true, encoding: 'base64' })
  assert.ok(data.body.equals(value))
  await Promise.all([db.delete(key), db.streams.delete(dead)])
})

test('close ends a consumer in its pause', async (t) => {
  const db = open(t), stream = unique('jobs'), onFailure = { pauseMs: 86_400_000, report: () => setImmediate(() => db.close()) }
  await db.streams.append(stream, 'x')
  await assert.rejects(db.consumeRecords(stream, { cursor: unique('cursor'), initialState: true, onFailure }, adding('sum')), v.ClosedError)
})

test('a wrong policy is refused', async (t) => {
  for (const [onFailure, message] of [
    [{ skip: true }, /needs attempts/],
    [{ attempts: 1, skip: true, deadLetter: 'dead' }, /must choose/],
    [{ attempts: 1, deadLetter: 'jobs/dead' }, /must lie outside/],
    [{ retries: 1 }, /unknown property "retries"/],
  ]) await assert.rejects(open(t).consume({ streamPrefix: 'jobs/' }, { cursor: 'c', onFailure }, () => {}), { name: 'InvalidArgumentError', message })
})

test('an idle consumer that restarts saves the present, and not the end of its first load', async (t) => {
  const db = open(t), prefix = unique('empty'), cursor = unique('cursor')
  const run = (signal) => db.consume({ prefix }, { cursor, initialState: true, signal }, () => assert.fail('there are no changes'))
  const show = async () => JSON.parse(await vipkv(demo.credential, 'consumer', 'show', cursor, '--json'))
  await runUntil(run, () => db.get(cursor))
  const stopped = (await show()).saved_ms
  await runUntil(run, async () => (await show()).position_ms > stopped)
  assert.ok((await show()).saved_ms - stopped < 50_000, 'it has waited for the regular save, once a minute')
})
