// A client with the endpoints of two paired clusters follows each tenant's primary.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { FollowState, NotPrimaryError, UnauthenticatedError } from 'vipkv'
import { dir, open, texts, until } from './cluster.mjs'

async function startSites(t) {
  const data = mkdtempSync(`${dir}/sites`), env = { ...process.env, VIPKV_CONTEXT_FILE: `${data}/contexts.json` }
  const demo = spawn(env.VIPKV_BIN, ['demo', '--standby', '--nodes', '1', '--data', data, '--json'], { env, stdio: ['ignore', 'pipe', 'inherit'] })
  t.after(() => demo.kill() && once(demo, 'exit'))
  const [ready] = await once(createInterface(demo.stdout), 'line')
  const run = async (line) => JSON.parse((await promisify(execFile)(env.VIPKV_BIN, [...line.split(' '), '--json', '--timeout', '2m'], { env })).stdout)
  return { ...JSON.parse(ready), run }
}

test('calls, transactions, watches, devices and consumers follow switches and a promotion', async (t) => {
  const { endpoints, credential, run } = await startSites(t), db = open(t, { endpoints, credential }), chat = db.conversations
  const local = await run('tenant create local --context east'), unpaired = db.withCredential(local.credential)
  const sent = ['created'], watched = [], device = [], ended = []
  await chat.setMembers('room', { set: ['ada'], record: 'created' })
  const start = (name, loop) => loop().catch((err) => ended.push(`${name}: ${err.name}`))
  start('watch', async () => { for await (const { changes } of db.watch({ stream: 'room' }, { initialState: true })) watched.push(...changes.filter((c) => c.record)) })
  start('device', async () => {
    for await (const { reset, records } of chat.followInbox('ada', new FollowState())) device.splice(reset ? 0 : device.length, Infinity, ...texts(records, 'body'))
  })
  start('consumer', () => db.consume({ stream: 'room' }, { cursor: 'cursor', initialState: true }, async (tx, changes) => {
    tx.put('count', String(Number((await tx.get('count'))?.value ?? 0) + changes.filter((c) => c.record).length))
  }))
  const send = () => chat.send('room', 'ada', sent[sent.length] = String(sent.length))
  const converge = () => until('all have each message once', async () => String(device) === String(sent) && Number((await db.get('count'))?.value) === sent.length)

  for (const to of ['west', 'east']) {
    let switching = true
    const switched = run(`standby switch demo --to ${to}`).finally(() => { switching = false })
    while (switching) await Promise.all([send(), unpaired.put('k', to)])
    await switched
    await send()
    await converge()
  }
  await until('the watch has each message once', () => watched.length === sent.length)
  assert.deepEqual(ended, [])
  await assert.rejects(open(t, { endpoints: [endpoints[1]], credential, timeoutMs: 2000 }).put('k', 'v'), NotPrimaryError)
  await run(`tenant credential revoke local ${local.credential.split('_')[1]} --context east`)
  await until('no site knows the revoked credential', () => unpaired.get('k').then(() => false, (err) => err instanceof UnauthenticatedError))

  const idle = open(t, { endpoints, credential }), { version } = await idle.put('k', 'v')
  await until('west has caught up', async () => BigInt((await run('standby status --on west')).tenants[0].position_text) >= version)
  await run('demo stop 1 --context east')
  await Promise.all([run('standby promote demo --on west --accept-loss'), send()])
  await converge()
  await until('the watch has ended', () => ended.length > 0)
  assert.deepEqual(ended, ['watch: GapError'])
  const { lastSeq } = await db.streams.append('log', 'new')
  await assert.rejects(idle.streams.redact('log', lastSeq), /given the number to another record/) // it knew only east
  for (const client of [idle, db]) await client.streams.redact('log', lastSeq)

  // East returns while west is away, and an operator lets it serve. Only new clients are deceived.
  await run('demo stop 1 --context west')
  await run('demo start 1 --context east')
  await run('tenant resume demo --context east')
  await open(t, { endpoints, credential }).put('k', 'lost')
  await assert.rejects(db.get('k', { signal: AbortSignal.timeout(2000) }), { name: 'TimeoutError' })
})
