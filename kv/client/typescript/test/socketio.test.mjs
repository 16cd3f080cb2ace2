import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Server } from 'socket.io'
import { io as dial } from 'socket.io-client'
import { createAdapter } from 'vipkv/socket.io'
import { leader, open, openAt, patienceMs, unique, until } from './cluster.mjs'

const upTo = (n) => Array.from({ length: n }, (_, i) => i)

/** Starts a server for each client, and waits until they know each other. Each socket joins the room "room". */
async function servers(t, clients, recovery) {
  const prefix = unique('io'), errors = [], sockets = []
  const started = await Promise.all(clients.map(async (db) => {
    const web = http.createServer().listen(0, '127.0.0.1')
    const io = new Server(web, {
      adapter: createAdapter(db, { prefix, heartbeatTimeout: patienceMs, onError: (err) => errors.push(err.message) }),
      connectionStateRecovery: recovery, pingTimeout: patienceMs,
    })
    io.on('connection', (socket) => socket.recovered || socket.join('room'))
    await once(web, 'listening')
    return Object.assign(io, { port: web.address().port })
  }))
  await until('the servers know each other', async () => (await Promise.all(started.map((io) => io.sockets.adapter.serverCount()))).every((n) => n === clients.length))
  async function join(io) {
    const socket = Object.assign(dial(`http://127.0.0.1:${io.port}`, { transports: ['websocket'], reconnection: false, forceNew: true }), { heard: [] })
    sockets.push(socket)
    await once(socket.on('say', (what) => socket.heard.push(what)), 'connect')
    return socket
  }
  t.after(async () => {
    for (const socket of sockets) socket.close()
    await Promise.all(started.map((io) => io.close()))
  })
  return { started, join, errors, prefix }
}

test('two servers deliver 1,000 broadcasts once and in order, while their node is killed', async (t) => {
  const { index, pid } = await leader()
  const { started: [a, b], join, errors } = await servers(t, [await openAt(t, index), await openAt(t, index)])
  const sockets = [await join(a), await join(b)]
  for (const n of upTo(1000)) {
    if (n === 500) process.kill(pid, 'SIGKILL')
    a.to('room').emit('say', n)
    if (n % 10 === 0) await sleep(20)
  }
  await until('all have arrived', () => sockets.every((socket) => socket.heard.length >= 1000))
  for (const socket of sockets) assert.deepEqual(socket.heard, upTo(1000))
  assert.equal((await b.timeout(patienceMs).fetchSockets()).length, 2)
  assert.deepEqual(errors, [])
})

for (const skipMiddlewares of [true, false]) {
  test(`a client recovers on the other server what it has missed (skipMiddlewares: ${skipMiddlewares})`, async (t) => {
    await leader()
    const db = open(t), { started: [a, b], join, errors, prefix } = await servers(t, [open(t), open(t)], { maxDisconnectionDuration: patienceMs, skipMiddlewares })
    b.use((_, next) => setTimeout(next, 200))
    const stays = await join(b), moves = await join(a), { id } = moves
    a.sockets.sockets.get(id).data.avatar = Buffer.of(1, 2)
    let talking = true, said = 0
    const talk = Promise.all([a, b].map(async (io) => {
      for (; talking; await sleep(10)) {
        io.to('room').emit('say', said++)
        io.to('room').except('room').emit('say', 'for nobody')
      }
    }))
    const hears = (socket, more) => {
      const n = socket.heard.length + more
      return until('the client hears more', () => socket.heard.length >= n)
    }
    try {
      await hears(moves, 10)
      moves.io.engine.close()
      await until('the session is saved', async () => !(await db.scan({ prefix }).next()).done)
      const { value: saved } = await db.scan({ prefix }).next()
      assert.ok(moves._pid && !saved.key.includes(moves._pid), 'the name of the key does not reveal the private id')
      await hears(stays, 20)
      moves.io.uri = `http://127.0.0.1:${b.port}`
      moves.io.opts.port = b.port
      await once(moves.connect(), 'connect')
      await hears(moves, 20)
    } finally {
      talking = false
    }
    await talk
    await until('all have arrived', () => stays.heard.length >= said && moves.heard.length >= said)
    assert.deepEqual([moves.recovered, moves.id, b.sockets.sockets.get(id).data.avatar], [true, id, Buffer.of(1, 2)])
    assert.deepEqual(moves.heard, stays.heard)
    assert.deepEqual(stays.heard.toSorted((x, y) => x - y), upTo(said))
    assert.deepEqual(errors, [])
  })
}

test('binary data, acknowledgements, a message that is too large, and a deleted stream', async (t) => {
  const db = open(t), { started: [a, b], join, errors, prefix } = await servers(t, [open(t), open(t)])
  const [near, far] = [await join(a), await join(b)], large = 'x'.repeat(1 << 20)
  a.emit('say', { file: Buffer.of(0, 255), at: new Date(0) })
  await until('it has arrived', () => far.heard.length === 1 && near.heard.length === 1)
  assert.deepEqual(far.heard, [{ file: Buffer.of(0, 255), at: '1970-01-01T00:00:00.000Z' }])
  for (const socket of [near, far]) socket.on('ask', (answer) => answer(socket.id))
  assert.deepEqual((await a.timeout(patienceMs / 4).emitWithAck('ask')).sort(), [near.id, far.id].sort())

  a.emit('say', large)
  await until('it has reached the local client', () => near.heard.at(-1) === large)
  assert.match(errors.join(), /not sent to the other servers.*limit/)

  await db.streams.delete(`${prefix}/`)
  await until('both servers have reported it', () => errors.filter((e) => /may be missed.*deleted/.test(e)).length === 2)
  await until('broadcasts arrive again', () => a.emit('say', 'again') && far.heard.includes('again'))
})
