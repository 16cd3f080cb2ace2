// The nodes' log has the id of an error, the time of its retries, and the application's trace.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { context, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { dir, open, until, vipkv } from './cluster.mjs'

const admin = (...args) => vipkv(`@${dir}/demo/admin.credential`, ...args)
const logged = (...args) => admin('call', ...args, '--json').then((text) => JSON.parse(text).calls, () => [])
const newTenant = async (name) => /vipkv1_\S+/.exec(await admin('tenant', 'create', name))[0]

test('an error leads to its call and its trace', async (t) => {
  const db = open(t, { credential: await newTenant('ts-ids') })
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  t.after(() => context.disable())
  for (let i = 0; i < 3; i++) { // the later ones use a pipe
    const traceId = randomBytes(16).toString('hex')
    const traced = trace.setSpanContext(context.active(), { traceId, spanId: '00f067aa0ba902b7', traceFlags: 1 })
    await db.get('k')
    const errors = await context.with(traced, () => Promise.all([db.put('k', 'v', { ifVersion: 1n }), db.get('k'.repeat(20_000))].map((p) => p.catch((err) => err))))
    for (const { callId } of errors) {
      assert.match(callId, /^[0-9a-f]{16}$/)
      await until('the call is found', async () => (await logged('show', callId)).some((call) => call.trace_id === traceId))
    }
  }
})

test('a retry has the id and the time of its call', async (t) => {
  const db = open(t, { credential: await newTenant('ts-retries') })
  await admin('tenant', 'quota', 'set', 'ts-retries', '--units', '20')
  await until('a retry is logged', async () => {
    for (let i = 0; i < 2; i++) await db.put('k', Buffer.alloc(20 << 10))
    const [last, first] = await logged('list', '--tenant', 'ts-retries')
    return first?.code === 'ResourceExhausted' && last.call_id === first.call_id && last.retries > 0 && last.client_us >= 200_000
  })
})
