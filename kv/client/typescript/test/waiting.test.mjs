// Calls that wait: for a range without a leader, or for changes while their tokens run out.
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { AmbiguousError, FollowState, NotLeaderError, UnauthenticatedError } from 'vipkv'
import { all, open, patienceMs, until } from './cluster.mjs'
import { refusal, scriptedNode } from './scripted.mjs'

const noLeader = () => refusal(14, 'range 7: no known leader', { case: 'notLeader', value: { rangeId: 7n } })
const never = () => new Promise(() => undefined)

async function scripted(t, serve, options) {
  return open(t, { endpoints: await scriptedNode(t, serve), credential: 'c', plaintext: true, attemptTimeoutMs: patienceMs, ...options })
}

describe('calls that wait for a range', () => {
  test('retry rarely while other calls succeed, and go on when it is back', async (t) => {
    let refused = 0, back = false
    const db = await scripted(t, (method, { key }) => {
      if (method === 'Get' && Buffer.from(key).includes('stuck') && !back && ++refused) throw noLeader()
      return {}
    })
    const stuck = Promise.all(Array.from({ length: 100 }, () => db.get('stuck')))
    await until('each call has retried once', () => refused >= 200)
    for (const end = performance.now() + 2000; performance.now() < end;) await db.get('healthy')
    assert.ok(refused < 300, `100 calls have made ${refused} attempts`)
    back = true
    await stuck
  })

  test('name it, although the last attempt gets no answer', async (t) => {
    const refused = new Set()
    const db = await scripted(t, (method) => {
      if (method === 'Locate') return {}
      if (refused.has(method)) return never()
      refused.add(method)
      throw noLeader()
    }, { timeoutMs: 3000 })
    await Promise.all([
      assert.rejects(db.get('k'), (err) => err instanceof NotLeaderError && err.rangeId === 7),
      assert.rejects(db.put('k', 'v'), (err) => err instanceof AmbiguousError && err.message.includes('range 7: no known leader')),
    ])
  })

  test('move the client away from a node that alone misses the leader', async (t) => {
    const served = []
    const endpoints = await Promise.all([1, 2].map((node) => scriptedNode(t, () => {
      if (served.push(node) && node === served[0]) throw noLeader()
      return {}
    })))
    const db = open(t, { endpoints, credential: 'c', plaintext: true, attemptTimeoutMs: patienceMs })
    for (let i = 0; i < 5; i++) await db.get('k')
    assert.equal(served.length, 6)
  })

  test('let the loops of other users start', async (t) => {
    const db = await scripted(t, (method, { user }) => {
      if (method === 'Subscribe') return [{ sync: true }]
      if (user === 'stuck') throw noLeader()
      return { token: Buffer.from('t') }
    }, { timeoutMs: 2 * patienceMs })
    let live = false
    const follow = (user, options) => all(db.conversations.followInbox(user, new FollowState(), options)).catch(() => undefined)
    for (let i = 0; i < 40; i++) follow('stuck')
    follow('ada', { onLive: () => { live = true } })
    await until('the loop is live', () => live)
  })
})

describe('a call that waits for changes', { concurrency: true }, () => {
  const expired = () => refusal(16, 'the token has expired'), since = Buffer.from('t')

  test('outlives several tokens, and does not begin its wait anew', async (t) => {
    const waits = []
    let tokens = 0
    const db = await scripted(t, async (method, { waitMs }) => {
      if (method !== 'Inbox' || waits.push(waitMs) > 3) return {}
      await sleep(600)
      throw expired()
    }, { credential: () => `token${++tokens}` })
    await db.conversations.inboxPage('ada', { since, waitMs: 30_000 })
    assert.equal(tokens, 4)
    assert.ok(waits[0] === 30_000 && waits[3] < 28_500, String(waits))
  })

  for (const delayMs of [0, 600]) {
    test(`ends if each token is refused after ${delayMs} ms`, async (t) => {
      let tokens = 0
      const db = await scripted(t, () => sleep(delayMs).then(() => { throw expired() }), { credential: () => `token${++tokens}` })
      await assert.rejects(db.conversations.inboxPage('ada', { since, waitMs: delayMs ? 1500 : 400 }), UnauthenticatedError)
      assert.ok(tokens >= 2 && tokens <= (delayMs ? 4 : 2), `${tokens} tokens`)
    })
  }
})

test('a throttled watch does not sleep for the whole advised time', async (t) => {
  let starts = 0
  const error = { detail: { kind: { case: 'throttled', value: { retryAfterMs: 3_600_000n } } } }
  const db = await scripted(t, (method) => method === 'Subscribe' && ++starts ? [{}, { error }] : {})
  all(db.watch({ prefix: 'k' })).catch(() => undefined)
  await until('the watch has started again', () => starts > 1)
})
