// The gate and the retry budget, on a fake clock.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { ThrottledError } from 'vipkv'

const require = createRequire(import.meta.url)
const { Gate } = require('./node_modules/vipkv/dist/gate.js'), { RetryBudget } = require('./node_modules/vipkv/dist/retry-budget.js')
const connection = {}

/** Returns a gate, with this window if one is given, and the means to drive it. */
function start(t, window) {
  let now = 0
  t.mock.timers.enable({ apis: ['setTimeout'] })
  t.mock.method(performance, 'now', () => now)
  const gate = new Gate(), admitted = [], failed = new Map()
  if (window) {
    gate.advise(connection, window)
    gate.leave(gate.tryEnter('any'), 'failed')
  }
  /** Takes all turns that the credential gets without waiting. */
  const fill = (credential) => {
    const turns = []
    for (let turn; (turn = gate.tryEnter(credential));) turns.push(turn)
    return turns
  }
  const wait = (credential, name, patienceMs = 1000, signal) =>
    gate.wait(credential, patienceMs, signal).then(() => admitted.push(name), (err) => failed.set(name, err))
  const pass = async (ms) => {
    now += ms
    t.mock.timers.tick(ms)
    await new Promise(setImmediate)
  }
  const leave = (turns, outcome) => { for (const turn of turns) gate.leave(turn, outcome) }
  return { gate, admitted, failed, fill, wait, pass, leave }
}

test('the window grows with answers up to 1,000, and other failures leave it alone', (t) => {
  const { gate, fill, leave } = start(t)
  leave(fill('a'), 'failed')
  const turns = fill('a')
  assert.equal(turns.length, 128)
  for (let i = 0; i < 900; i++) {
    gate.leave(turns.pop(), 'answered')
    turns.push(...fill('a'))
  }
  assert.equal(turns.length, 1000)
  leave(turns, 'answered')
  assert.equal(fill('a').length, 130)
})

test('advice holds for 2 s, or until its connection lifts it', async (t) => {
  const { gate, fill, pass, leave } = start(t, 8)
  const round = () => {
    const turns = fill('a')
    leave(turns, 'answered')
    return turns.length
  }
  gate.advise({}, 0)
  await pass(1999)
  assert.deepEqual([round(), round()], [8, 8])
  await pass(1)
  assert.deepEqual([round(), round()], [8, 16])
  gate.advise(connection, 4)
  gate.advise(connection, 0)
  assert.deepEqual([round(), round()], [32, 64])
})

test('a refusal keeps its place for 100 ms, and lowers the window', async (t) => {
  const { fill, pass, leave } = start(t, 8)
  leave(fill('a'), 'shed')
  await pass(99)
  assert.equal(fill('a').length, 0)
  await pass(1)
  assert.equal(fill('a').length, 4)
})

for (const [attemptMs, first] of [[1, 0], [1900, 19]]) {
  test(`with attempts of ${attemptMs} ms, call ${first} of 20 goes first`, async (t) => {
    const { gate, admitted, fill, wait, pass } = start(t, 4), [turn] = fill('a')
    await pass(attemptMs)
    for (let i = 0; i < 20; i++) wait('a', i)
    gate.leave(turn, 'answered')
    await pass(0)
    assert.deepEqual(admitted, [first])
  })
}

test('credentials take turns, and a quiet one goes first', async (t) => {
  const { admitted, fill, wait, pass, leave } = start(t, 5), turns = fill('full')
  for (const name of 'aaabbb') wait(name, name)
  leave(turns.splice(0, 2), 'failed')
  wait('q', 'q')
  leave(turns, 'failed')
  await pass(0)
  assert.equal(admitted.join(''), 'abqab')
})

test('a quiet credential passes loud ones that have one call each', async (t) => {
  const { admitted, fill, wait, pass, leave } = start(t, 4), turns = fill('full')
  for (let round = 0; round < 6; round++) {
    await pass(1100)
    for (let i = 0; i < 20; i++) wait(`loud${i}`, i)
  }
  wait('q', 'q')
  leave(turns.slice(0, 1), 'failed')
  await pass(0)
  assert.deepEqual(admitted, ['q'])
})

test('a standing queue of calls with their own tokens serves the newest', async (t) => {
  const { admitted, fill, wait, pass, leave } = start(t, 4), turns = fill('a')
  await pass(1900)
  for (let i = 0; i < 50; i++) wait(`token${i}`, i)
  leave(turns.slice(0, 1), 'answered')
  await pass(0)
  assert.deepEqual(admitted, [49])
})

test('a stalled credential leaves the others their share, also one that had to wait', async (t) => {
  const { gate, admitted, fill, wait, pass } = start(t, 24)
  fill('stalled')
  wait('stalled', 'stalled')
  const others = ['a', 'b', 'c'].map(fill)
  assert.deepEqual(others.map((turns) => turns.length), [6, 4, 2])
  wait('quiet', 'quiet')
  gate.leave(others[0][0], 'failed')
  await pass(0)
  assert.deepEqual(admitted, ['quiet'])
})

test('a call that is shed is reported once, and a cancelled one leaves nothing', async (t) => {
  const { gate, admitted, failed, fill, wait, pass, leave } = start(t, 4), turns = fill('a'), stop = new AbortController()
  wait('a', 'late', 500)
  wait('b', 'cancelled', 500, stop.signal)
  stop.abort()
  await pass(499)
  assert.deepEqual([...failed], [['cancelled', stop.signal.reason]])
  await pass(1)
  assert.ok(failed.get('late') instanceof ThrottledError && failed.get('late').overloaded)
  assert.deepEqual(['a', 'a', 'b'].map((credential) => gate.takeUnsent(credential)), [1, 0, 0])
  leave(turns, 'failed')
  await pass(0)
  assert.deepEqual([admitted, fill('a').length, fill('c').length], [[], 4, 1])
})

test('a full queue sheds the oldest call of a loud credential', async (t) => {
  const { failed, fill, wait, pass } = start(t, 4)
  fill('loud')
  for (let i = 0; i <= 100_000; i++) wait('loud', i)
  wait('quiet', 'quiet')
  await pass(0)
  assert.deepEqual([...failed.keys()], [0])
})

test('the retry budget has 100 tokens, and gets 20 a second', async (t) => {
  const { pass } = start(t), budget = new RetryBudget(), takeAll = () => Array.from({ length: 200 }).filter(() => budget.take()).length
  assert.equal(takeAll(), 100)
  budget.refund()
  await pass(500)
  assert.equal(takeAll(), 11)
})

for (const [patienceMs, late] of [[100, true], [10_000, false]]) {
  test(`calls that can wait for ${patienceMs} ms are ${late ? '' : 'not '}reported as late`, async (t) => {
    const { gate, admitted, fill, wait, pass, leave } = start(t, 4), turns = fill('a')
    await pass(1600)
    for (let i = 0; i < 4; i++) wait('a', i, patienceMs)
    leave(turns.slice(0, 1), 'answered')
    await pass(0)
    assert.deepEqual([admitted.length, gate.takeLate(), gate.takeLate()], [1, late, false])
  })
}
