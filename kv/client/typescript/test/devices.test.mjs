// Runs the syncs and follows that all clients share, against a server that replays them. kv/client/devices_test.go has the format.
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { FollowState, SyncState } from 'vipkv'
import { checkout, open, patienceMs } from './cluster.mjs'

const require = createRequire(import.meta.url)
const grpc = require('@grpc/grpc-js'), { create, fromBinary, fromJson, toBinary, toJson } = require('@bufbuild/protobuf')
/** @param {string} name */
const stubs = (name) => require(`./node_modules/vipkv/dist/gen/vipkv/v1/${name}_pb.js`)
/** @param {string} name */
const table = (name) => JSON.parse(readFileSync(`${checkout}/kv/client/testdata/${name}.json`))
/** @type {(schema: object, json: object) => Buffer} */
const encode = (schema, json) => Buffer.from(toBinary(schema, fromJson(schema, json)))

/** @param {string} name */
function statusOf(name) {
  const { code, detail } = table('retries').errors[name], metadata = new grpc.Metadata(), { StatusSchema } = stubs('status')
  const details = [{ typeUrl: 'type.googleapis.com/vipkv.v1.ErrorDetail', value: encode(stubs('errors').ErrorDetailSchema, detail) }]
  metadata.set('grpc-status-details-bin', Buffer.from(toBinary(StatusSchema, create(StatusSchema, { code, details }))))
  return { code, details: name, metadata }
}

/**
 * Starts a server that stores each request in its exchange, and returns its address.
 * @param {import('node:test').TestContext} t
 * @param {{ calls: object[], events: object[], together: number }} script
 */
async function replay(t, { calls, events, together }) {
  const server = new grpc.Server(), same = (bytes) => bytes, arrivals = new EventEmitter()
  const { inbox, history } = stubs('conversations').Conversations.method, { subscribe } = stubs('watch').Watch.method
  server.register('/vipkv.v1.KV/Locate', (_, answer) => answer(null, Buffer.alloc(0)), same, same, 'unary')
  for (const method of [inbox, history]) {
    server.register(`/vipkv.v1.Conversations/${method.name}`, async (call, answer) => {
      if (method === history && --together > 0) await once(arrivals, 'all')
      arrivals.emit('all')
      const request = toJson(method.input, fromBinary(method.input, call.request))
      const exchange = calls.find((e) => e.stream === atob(request.stream ?? '') && !e.request)
      if (!exchange) return answer({ code: grpc.status.FAILED_PRECONDITION, details: `unexpected call ${JSON.stringify(request)}` })
      exchange.request = request
      answer(exchange.error ? statusOf(exchange.error) : null, encode(method.output, exchange.response ?? {}))
    }, same, same, 'unary')
  }
  server.register('/vipkv.v1.Watch/Subscribe', (call) => call.on('data', (bytes) => {
    for (const { id, since } of fromBinary(subscribe.input, bytes).start) {
      call.write(encode(subscribe.output, { events: events.map((e) => ({ ...e, ids: [String(id)], unchanged: !!e.unchanged && since.length > 0 })) }))
    }
  }), same, same, 'bidi')
  t.after(() => server.forceShutdown())
  return `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure())}`
}

/** @param {import('vipkv').MemberState} state */
function describeState({ changed, data, muted, unreadFrom, hidden, notices }) {
  return [
    `state@${changed}=${data}`, ...muted ? ['muted'] : [], ...unreadFrom ? [`unread from ${unreadFrom}`] : [],
    ...hidden.map((r) => `hidden ${r.first}-${r.last}`), ...notices.map((n) => `${n.mention ? '@' : '^'}${n.seq}/${n.root}`),
  ]
}

/** @param {import('vipkv').Update} update */
function describe({ stream, left, reset, records, annotation, annotationSets, annotations, badge, member, timeMs, unread, position: p, token }) {
  if (left) return `${stream} left, token ${atob(token)}`
  const words = [stream, ...reset ? ['reset'] : [], ...records.map((r) => `${r.seq}@${r.version}=${r.body}`)]
  const value = (a) => `${a.seq}/${a.user}@${a.version}=${a.value}`
  if (annotation) words.push(value(annotation))
  if (badge) words.push(`badge ${badge.count}/${badge.preview?.seq ?? 0}:${badge.preview?.body ?? ''} at ${timeMs}`)
  if (badge?.mentions || badge?.replies) words.push(`notices ${badge.mentions}+${badge.replies}`)
  if (member.state) words.push(...describeState(member.state))
  for (const set of annotationSets) words.push(`set ${set.seq}@${set.version}`, ...set.annotations.map(value))
  for (const a of annotations) words.push('change', value(a))
  return `${words.join(' ')}, ${unread} unread, position ${atob(p.epoch)}/${p.first_seq}/${p.changed_after}${p.annotations ? '/annotations' : ''}, token ${atob(token)}`
}

for (const expected of [...table('devices'), ...table('device_states')]) {
  test(expected.name, { timeout: patienceMs }, async (t) => {
    const calls = expected.calls.map((e) => ({ ...e, request: undefined })), follows = expected.events.length > 0, updates = []
    const db = open(t, { endpoints: await replay(t, { ...expected, calls }), credential: 'any', plaintext: true })
    const state = (follows ? FollowState : SyncState).parse(JSON.stringify(expected.state)), options = { ...expected.options }
    if (options.since) options.since = Buffer.from(options.since, 'base64')
    try {
      for await (const update of db.conversations[follows ? 'followInbox' : 'sync']('u', state, options)) {
        updates.push(describe(update))
        if (update.records.some((r) => String(r.body) === 'end')) break
      }
    } catch (err) {
      if (err.code !== 'FAILED_PRECONDITION' || !err.message.includes('too old')) throw err
      updates.push('too old')
    }
    assert.deepEqual(updates, expected.updates)
    assert.deepEqual(calls, expected.calls)
    assert.deepEqual(SyncState.parse(JSON.stringify(state)), SyncState.parse(JSON.stringify(expected.end)))
  })
}
