// The pauses of watches and consumers.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { ThrottledError } from 'vipkv'

const { Restarts } = createRequire(import.meta.url)('./node_modules/vipkv/dist/restarts.js')

test('a reader does not sleep through a raised quota', async () => {
  const slept = []
  const restarts = new Restarts({ sleep: (ms) => slept.push(ms) }, undefined)
  for (const retryAfterMs of [3000, 100_000]) await restarts.pause(Object.assign(new ThrottledError('quota'), { retryAfterMs }), true)
  assert.deepEqual(slept.map((ms) => Math.floor(ms / 1000)), [3, 5])
})
