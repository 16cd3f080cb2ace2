// A program for the npm package of 0.6.0. countTrips in rates_test.go describes its arguments and output.
import { once } from 'node:events'
import { connect } from 'vipkv'

const [endpoint, credential, prefix] = process.argv.slice(2), patienceMs = 120_000
const db = connect({ endpoints: [endpoint], credential, plaintext: true, timeoutMs: patienceMs, attemptTimeoutMs: patienceMs })
const key = `${prefix}key`, counter = `${prefix}counter`, log = `${prefix}log`, room = `${prefix}room`

/** @type {Record<string, (id: string) => Promise<unknown>>} */
const calls = {
  get: () => db.get(key),
  put: (id) => db.put(key, id),
  add: () => db.add(counter, 1),
  append: (id) => db.streams.append(log, id),
  'append-with-id': (id) => db.streams.append(log, { body: id, clientId: id }),
  'append-many': (id) => db.streams.appendMany([log, `${log}2`].map((stream) => ({ stream, records: [id] }))),
  commit: (id) => db.commit({ mutations: [{ key: counter, add: 1 }], appends: [{ stream: log, records: [id] }] }),
  send: (id) => db.conversations.send(room, 'ada', { body: id, clientId: id }),
  annotate: (id) => db.conversations.annotate(room, 'ada', 2, id),
  txn: (id) => db.txn(async (tx) => { await tx.get(key + id); tx.put(key + id, id) }),
}

/** @param {string} part */
async function report(part) {
  console.log(part)
  await once(process.stdin, 'data')
}

await db.conversations.setMembers(room, { set: ['ada'], record: 'created' })
await report('connect')
for (const [name, call] of Object.entries(calls)) {
  for (let i = 0; i < 8; i++) await call(`${name}-${i}`)
  await report(`${name}-awaited`)
  await Promise.all(Array.from({ length: 200 }, (_, i) => call(`${name}+${i}`)))
  await report(`${name}-at-once`)
}
db.close()
process.stdin.destroy()
