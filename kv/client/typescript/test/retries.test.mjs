// Runs the retry cases that all clients share, against a scripted server.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import http2 from 'node:http2'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { promisify } from 'node:util'
import * as vipkv from 'vipkv'
import { checkout, open, patienceMs } from './cluster.mjs'

const require = createRequire(import.meta.url)
const grpc = require('@grpc/grpc-js'), { create, fromBinary, fromJson, toBinary, toJson } = require('@bufbuild/protobuf')
const stubs = (name) => require(`./node_modules/vipkv/dist/gen/vipkv/v1/${name}_pb.js`)
const table = JSON.parse(readFileSync(`${checkout}/kv/client/testdata/retries.json`))

const epoch = Buffer.from('0123456789abcdef'), withId = { body: 'v', clientId: 'c' }, withTime = { ...withId, clientIdMs: 1000 }
const mutations = [{ key: 'k', value: 'v' }], appends = [{ stream: 'r', records: [withId] }, { stream: 's', records: ['v'] }]
const calls = {
  get: (db) => db.get('k'),
  put: (db) => db.put('k', 'v'),
  put_if_absent: (db) => db.put('k', 'v', { ifAbsent: true }),
  put_if_version: (db) => db.put('k', 'v', { ifVersion: 7n }),
  put_with_own_id: (db) => db.put('k', 'v', { requestId: epoch }),
  append: (db) => db.streams.append('s', 'v'),
  append_after_0: (db) => db.streams.append('s', 'v', { expectLastSeq: 0 }),
  append_after_0_in_epoch: (db) => db.streams.append('s', 'v', { expectLastSeq: 0, expectEpoch: epoch }),
  append_after_3: (db) => db.streams.append('s', 'v', { expectLastSeq: 3 }),
  append_client_id: (db) => db.streams.append('s', withId),
  append_timed_id: (db) => db.streams.append('s', withTime),
  append_timed_id_in_epoch: (db) => db.streams.append('s', withTime, { expectEpoch: epoch }),
  append_remembered: (db) => db.streams.append('s', withId, { rememberMs: 3_600_000, expectLastSeq: 3 }),
  commit: (db) => db.commit({ mutations, conditions: [{ key: 'k', version: 7n }, { key: 'v', version: 0n }] }),
  commit_scanned: (db) => db.commit({ mutations, conditions: [{ key: 'k', version: 0n }], unchanged: [{ start: 'k', end: 'v', since: 7n }] }),
  commit_appends: (db) => db.commit({ appends }),
  commit_appends_and_put: (db) => db.commit({ mutations, appends }),
  delete_if_version: (db) => db.delete('k', { ifVersion: 7n }),
  delete_range: (db) => db.deleteRange({ start: 'k', end: 'v', at: 7n }),
  replace: (db) => db.streams.replace('s', { seq: 1, version: 7n }, 'v'),
  edit: (db) => db.conversations.edit('s', 'u', { seq: 1, version: 7n }, 'v'),
  annotate_if_absent: (db) => db.conversations.annotate('s', 'u', 1, 'v', { ifVersion: 0n }),
  annotate_if_version: (db) => db.conversations.annotate('s', 'u', 1, 'v', { ifVersion: 7n }),
  set_members: (db) => db.conversations.setMembers('s', { set: ['u'] }),
  set_members_if: (db) => db.conversations.setMembersIf('s', { set: ['u'] }, [{ user: 'u', version: 0n }, { user: 'v', version: 7n }]),
  send: (db) => db.conversations.send('s', 'u', withId),
  import: (db) => db.conversations.importRecords('s', [{ body: 'v', sender: 'u', timeMs: 1000 }], { expectLastSeq: 3 }),
  mark_read: (db) => db.conversations.markRead('s', 'u', 1),
}

function statusOf(name, { code, detail } = table.errors[name]) {
  const metadata = new grpc.Metadata()
  if (detail) {
    const { ErrorDetailSchema } = stubs('errors'), { StatusSchema } = stubs('status')
    const details = [{ typeUrl: 'type.googleapis.com/vipkv.v1.ErrorDetail', value: toBinary(ErrorDetailSchema, fromJson(ErrorDetailSchema, detail)) }]
    metadata.set('grpc-status-details-bin', Buffer.from(toBinary(StatusSchema, create(StatusSchema, { code, message: name, details }))))
  }
  return { code, details: name, metadata }
}

/** The credential of a call is the index of its case. */
async function scriptedServer(t, attempts) {
  const server = new grpc.Server(), same = (bytes) => bytes
  for (const method of [stubs('kv').KV, stubs('streams').Streams, stubs('conversations').Conversations].flatMap((service) => service.methods)) {
    const path = `/${method.parent.typeName}/${method.name}`
    server.register(path, (call, answer) => {
      if (method.name === 'Locate') return answer(null, Buffer.alloc(0))
      const index = Number(call.metadata.get('authorization')[0].split(' ')[1]), message = toJson(method.input, fromBinary(method.input, call.request))
      const holder = message.append ?? message, id = holder.requestId?.id
      delete holder.requestId
      const error = table.cases[index].errors[attempts[index].push({ request: { method: path, message }, id }) - 1]
      answer(error ? statusOf(error) : null, Buffer.alloc(0))
    }, same, same, 'unary')
  }
  t.after(() => server.forceShutdown())
  return `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure())}`
}

/** A starved process may read the answer to a keepalive ping too late. gRPC then drops the connection, and its calls need another attempt. */
function answerPingsAtOnce(t) {
  const { connect } = http2
  const ping = (answered) => {
    answered(null, 0, Buffer.alloc(8))
    return true
  }
  t.mock.method(http2, 'connect', (...values) => Object.assign(connect(...values), { ping }))
}

test(`the ${table.cases.length} shared retry cases`, async (t) => {
  answerPingsAtOnce(t)
  const attempts = table.cases.map(() => [])
  const root = open(t, { endpoints: await scriptedServer(t, attempts), credential: 'root', plaintext: true, attemptTimeoutMs: patienceMs })
  await Promise.all(table.cases.map(async (expected, index) => {
    const err = await calls[expected.request](root.withCredential(String(index))).then(() => undefined, (e) => e)
    const ids = [...new Set(attempts[index].map((a) => a.id))]
    assert.deepEqual({
      ...expected,
      attempts: attempts[index].map((a) => a.id ? 'abcdefgh'[ids.indexOf(a.id)] : '-').join(''),
      outcome: !err ? 'ok' : err instanceof vipkv.AmbiguousError ? 'ambiguous' : 'failed',
    }, expected)
    for (const { request } of attempts[index]) assert.deepEqual(request, table.requests[expected.request])
    if (expected.outcome !== 'failed') return
    const { code, detail = {} } = table.errors[expected.errors[expected.attempts.length - 1]]
    assert.equal(err.code, grpc.status[code])
    for (const kind of Object.keys(detail)) assert.equal(err.constructor, vipkv[`${kind[0].toUpperCase()}${kind.slice(1)}Error`])
  }))
})

test('a call leaves a cut-off primary, with what it knew at its start', async (t) => {
  const generations = [1, 0], ids = [], same = (bytes) => bytes
  const endpoints = await Promise.all(generations.map(async (_, site) => {
    const server = new grpc.Server()
    for (const name of ['KV/Get', 'KV/Locate', 'Streams/Redact']) {
      server.register(`/vipkv.v1.${name}`, (call, answer) => {
        if (generations[site] === 0) return answer(statusOf('standby', { code: 9, detail: { notPrimary: { generation: 1 } } }))
        if (name === 'Streams/Redact') {
          if (site === 0) return answer(statusOf('behind', { code: 8, detail: { throttled: { standbyBehind: true, retryAfterMs: 50 } } }))
          ids.push(fromBinary(stubs('streams').RedactRequestSchema, call.request).requestId)
        }
        call.sendMetadata(grpc.Metadata.fromHttp2Headers({ 'vipkv-generation': String(generations[site]) }))
        answer(null, Buffer.alloc(0))
      }, same, same, 'unary')
    }
    t.after(() => server.forceShutdown())
    return `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure())}`
  }))
  const db = open(t, { endpoints, credential: 'root', plaintext: true, attemptTimeoutMs: patienceMs })
  await db.get('k')
  generations[1] = 3
  for (const seq of [1, 2]) await db.streams.redact('s', seq)
  assert.deepEqual(ids.map((id) => id.generation), [1n, 3n])
  assert.ok(ids[0].callMs > 1)
})
