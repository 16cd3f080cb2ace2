// The Socket.IO adapter with many clients, with servers that are replaced, and beside older versions.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { test } from 'node:test'
import { Server } from 'socket.io'
import { io as dial } from 'socket.io-client'
import { Server as OldestServer } from 'socket.io-oldest'
import { connect } from 'vipkv'
import { createAdapter } from 'vipkv/socket.io'
import { connect as connectReleased } from 'vipkv-released'
import { createAdapter as createReleased } from 'vipkv-released/socket.io'
import { all, demo, patienceMs, unique, until } from './cluster.mjs'

/**
 * Starts a server for each set of options, with recovery. The test fails if an adapter reports an error.
 * @param {import('node:test').TestContext} t
 * @param {...({ released?: boolean, Class?: typeof Server, tuning?: object } & Partial<import('socket.io').ServerOptions>)} each
 */
async function deploy(t, ...each) {
  const prefix = unique('io'), errors = [], connectionStateRecovery = { maxDisconnectionDuration: 5 * patienceMs }
  const servers = await Promise.all(each.map(async ({ released, Class = Server, tuning, ...options }) => {
    const db = (released ? connectReleased : connect)({ endpoints: demo.endpoints, credential: demo.credential, timeoutMs: patienceMs })
    const adapter = (released ? createReleased : createAdapter)(db, { prefix, heartbeatTimeout: patienceMs, onError: (err) => errors.push(err.message), ...tuning })
    const web = http.createServer().listen({ port: 0, host: '127.0.0.1', backlog: 4096 })
    const io = new Class(web, { adapter, connectionStateRecovery, pingTimeout: patienceMs, connectTimeout: 2 * patienceMs, ...options })
    await once(web, 'listening')
    return Object.assign(io, { port: web.address().port, db, prefix })
  }))
  t.after(async () => {
    await Promise.all(servers.map((io) => io.close()))
    for (const io of servers) io.db.close()
    assert.deepEqual(errors, [])
  })
  for (const io of servers) await until('the servers know each other', async () => await io.sockets.adapter.serverCount() === servers.length)
  return servers
}

/** Returns a connected client, which keeps the events "say" in `heard`. @param {{ port: number }} io */
async function join(io, namespace = '') {
  const socket = dial(`http://127.0.0.1:${io.port}${namespace}`, { transports: ['websocket'], reconnection: false, forceNew: true, timeout: patienceMs })
  socket.heard = []
  await once(socket.on('say', (what) => socket.heard.push(what)), 'connect')
  return socket
}

/** Broadcasts an event, and waits until these clients have it. @param {Server} io @param {string} what */
async function say(io, what, ...sockets) {
  io.emit('say', what)
  await until(`all have heard "${what}"`, () => sockets.every((socket) => socket.heard.includes(what)))
}

/** Breaks a client's connection, and waits until its session is stored. @param {import('socket.io-client').Socket} socket */
async function drop(socket, { db, prefix }) {
  socket.io.engine.close()
  await until('the session is saved', async () => (await all(db.scan({ prefix }))).length > 0)
}

/** Connects a client again, to this server. @param {import('socket.io-client').Socket} socket */
function move(socket, { port }) {
  socket.io.uri = `http://127.0.0.1:${socket.io.opts.port = port}`
  return socket.connect()
}

/** Holds a server's reads of its stream until `release` is called, and counts them and their bytes. @param {{ db: import('vipkv').Client }} io */
function holdReads({ db: { streams } }) {
  const read = streams.read.bind(streams), reads = { calls: 0, bytes: 0 }, released = new Promise((resolve) => { reads.release = resolve })
  streams.read = async (...args) => {
    reads.calls++
    await released
    const page = await read(...args)
    for (const { body } of page.records) reads.bytes += body.length
    return page
  }
  return reads
}

const clients = Number(process.env.SOCKETIO_CLIENTS ?? 200)

test(`${clients} clients recover at once with one read of the stream, and live events do not wait for them`, async (t) => {
  const [a, b] = await deploy(t, {}, {}), stays = await join(b), sockets = []
  while (sockets.length < clients) sockets.push(...await Promise.all(Array.from({ length: 100 }, () => join(a))))
  const ids = sockets.map((socket) => socket.id)
  await say(a, 'welcome', ...sockets)
  for (let i = 0; i < 3000; i++) a.to(`room${i}`).emit('say', 'for others')
  await a.close()
  await until('all are disconnected', () => sockets.every((socket) => !socket.connected))
  for (const id of ids) b.to(id).emit('say', id)
  await say(b, 'missed', stays)
  const reads = holdReads(b)
  for (const socket of sockets) move(socket, b)
  await until('the recoveries have begun', () => reads.calls > 0)
  await say(b, 'live', stays)
  reads.release()
  await say(b, 'end', ...sockets)
  sockets.forEach((socket, i) => assert.deepEqual([socket.recovered, ...socket.heard], [true, 'welcome', ids[i], 'missed', 'live', 'end']))
  const size = (await all(a.db.streams.records(`${a.prefix}/`))).reduce((sum, { body }) => sum + body.length, 0)
  t.diagnostic(`read ${reads.bytes} bytes of a stream of ${size}, in ${reads.calls} calls`)
  assert.ok(reads.bytes <= size)
})

test('a client recovers events that do not fit into memory', async (t) => {
  const [io] = await deploy(t, {}), stays = await join(io), socket = await join(io), { id } = socket, large = 'x'.repeat(1e6)
  await say(io, 'welcome', socket)
  await drop(socket, io)
  io.to(id).emit('say', large)
  for (const half of ['first', 'second']) {
    for (let i = 0; i < 34; i++) io.to('others').emit('say', large)
    await say(io, half, stays)
  }
  await say(io, 'end', move(socket, io))
  assert.deepEqual(socket.heard.map((what) => what === large || what), ['welcome', true, 'first', 'second', 'end'])
})

for (const failure of ['its connection breaks', 'a middleware refuses it', 'its server closes']) {
  test(`a session survives an attempt if ${failure}`, async (t) => {
    const [a, b] = await deploy(t, {}, { connectionStateRecovery: { skipMiddlewares: failure !== 'a middleware refuses it' } })
    const stays = await join(b), socket = await join(a), reads = holdReads(b)
    let refusals = 0
    b.use((_, next) => next(refusals++ === 0 ? new Error('later') : undefined))
    await say(a, 'welcome', socket)
    await drop(socket, a)
    await say(a, 'missed', stays)
    const closed = once(move(socket, b).io, 'close')
    await until('the recovery has begun', () => reads.calls > 0)
    if (failure === 'its connection breaks') {
      socket.io.engine.close()
      await until('the server has noticed', () => b.engine.clientsCount === 1)
    }
    const closing = failure === 'its server closes' && b.close()
    reads.release()
    await Promise.all([closed, closing])
    await once(move(socket, closing ? a : b), 'connect')
    await say(a, 'end', socket)
    assert.deepEqual([socket.recovered, ...socket.heard], [true, 'welcome', 'missed', 'end'])
  })
}

for (const [version, Class] of [['newest', Server], ['oldest', OldestServer]]) {
  for (const stage of ['its read', 'a middleware']) {
    test(`a client recovers although its namespace closes during ${stage} (${version} Socket.IO)`, async (t) => {
      const [io] = await deploy(t, { Class, cleanupEmptyChildNamespaces: true, connectionStateRecovery: { skipMiddlewares: false } })
      let proceed
      io.of(/^\/room$/).use((socket, next) => {
        if (stage === 'a middleware' && socket.recovered && !proceed) proceed = next
        else next()
      })
      const last = await join(io, '/room'), socket = await join(io, '/room'), room = io.of('/room'), reads = holdReads(io)
      await say(room, 'welcome', socket)
      await drop(socket, { db: io.db, prefix: `${io.prefix}/room#` })
      await say(room, 'missed', last)
      let closed = false
      move(socket, io).io.once('close', () => { closed = true })
      if (stage === 'a middleware') reads.release()
      await until('the recovery waits', () => stage === 'a middleware' ? proceed : reads.calls > 0)
      last.close()
      await until('the namespace has closed', () => room.sockets.size === 0)
      reads.release()
      proceed?.()
      await until('the attempt has ended', () => closed || socket.connected)
      assert.deepEqual({ connected: socket.connected, triesAgain: socket.active }, { connected: false, triesAgain: true })
      await once(move(socket, io), 'connect')
      await say(io.of('/room'), 'end', socket)
      assert.deepEqual([socket.recovered, ...socket.heard], [true, 'welcome', 'missed', 'end'])
    })
  }
}

for (const lost of [false, true]) {
  test(`after a truncation, a client ${lost ? 'that has lost an event gets a new session' : 'that has lost nothing recovers'}`, async (t) => {
    const [io] = await deploy(t, {}), stays = await join(io), socket = await join(io)
    await say(io, 'welcome', socket)
    await drop(socket, io)
    await say(io, 'missed', stays)
    await io.db.streams.truncate(`${io.prefix}/`, Number((lost ? stays : socket)._lastOffset.split('-')[1]) + 1)
    await once(move(socket, io), 'connect')
    await say(io, 'end', socket)
    assert.deepEqual([socket.recovered, ...socket.heard], lost ? [false, 'welcome', 'end'] : [true, 'welcome', 'missed', 'end'])
  })
}

for (const [name, other] of Object.entries({
  "the latest release's adapter": { released: true },
  'Socket.IO 4.8.0': { Class: OldestServer },
  'an unlimited maxDisconnectionDuration': { connectionStateRecovery: { maxDisconnectionDuration: Infinity } },
})) {
  test(`a client moves to and from a server with ${name}`, async (t) => {
    const [a, b] = await deploy(t, {}, other), sockets = [await join(a), await join(b), await join(a)], [near, far, moves] = sockets
    await say(a, 'welcome', ...sockets)
    for (const [from, to, what] of [[a, b, 'there'], [b, a, 'back']]) {
      await drop(moves, from)
      await say(from, what, near, far)
      await once(move(moves, to), 'connect')
      assert.ok(moves.recovered)
      assert.equal((await from.timeout(patienceMs).fetchSockets()).length, 3)
    }
    await say(b, 'end', ...sockets)
    for (const socket of sockets) assert.deepEqual(socket.heard, ['welcome', 'there', 'back', 'end'])
  })
}

test("an answer of 3 MiB arrives, and does not disturb the latest release's adapter", async (t) => {
  const [a, b, old] = await deploy(t, {}, { connectionStateRecovery: undefined }, { released: true }), sockets = [await join(b), await join(old)]
  const data = { text: 'é'.repeat(3 << 19), binary: Buffer.of(0, 255) }
  b.sockets.sockets.get(sockets[0].id).data = data
  const fetched = await a.timeout(patienceMs).fetchSockets()
  assert.deepEqual(sockets.map(({ id }) => fetched.find((socket) => socket.id === id).data), [data, {}])
  await say(a, 'end', ...sockets)
})

for (const [version, Class] of [['newest', Server], ['oldest', OldestServer]]) {
  test(`a socket's packets keep their order and their data (${version} Socket.IO)`, async (t) => {
    const [io] = await deploy(t, { Class }, { Class })
    io.on('connection', (socket) => socket.on('count', (end, done) => {
      const state = { n: 0 }
      for (const send of [() => socket.emit('say', state), () => done(state), () => socket.emit('say', state)]) {
        state.n++
        send()
      }
      state.n++
      if (end === 'stay') io.emit('say', state)
      else socket.disconnect(end === 'close')
      state.n++
    }))
    for (const end of ['stay', 'leave', 'close']) {
      const socket = await join(io)
      socket.emit('count', end, (state) => socket.heard.push(state))
      await until('all has arrived', () => socket.heard.length === 4 || !socket.connected)
      assert.deepEqual(socket.heard.map(({ n }) => n), end === 'stay' ? [1, 2, 3, 4] : [1, 2, 3])
    }
  })
}

test("a closed namespace's stream is deleted once it is empty, and no other", async (t) => {
  const [io] = await deploy(t, { cleanupEmptyChildNamespaces: true }), { db, prefix } = io
  const markers = async () => (await all(db.scan({ prefix }))).length
  io.of(/^\/\w+$/)
  const sockets = [await join(io, '/recent'), await join(io, '/stale')]
  await until('both streams are marked', async () => await markers() === 2)
  for (const socket of sockets) socket.close()
  await until('the namespace has closed', async () => (await db.streams.latest(`${prefix}/stale`, 1))[0].body.includes('"type":13'))
  await db.streams.append(`${prefix}/foreign`, 'not of the adapter')
  for (const stream of [`${prefix}/stale`, `${prefix}/foreign`]) await db.streams.truncate(stream, (await db.streams.head(stream)).lastSeq + 1)
  await io.close()
  await deploy(t, { tuning: { prefix, heartbeatInterval: 20 } })
  await until('the sweep has run', async () => await markers() === 1)
  assert.deepEqual((await all(db.streams.list({ prefix }))).map(({ stream }) => stream.slice(prefix.length)), ['/', '/foreign', '/recent'])
})

test('a namespace that opens while a sweep deletes its stream loses no broadcast', async (t) => {
  const [io] = await deploy(t, {}), { db, prefix } = io, stream = `${prefix}/back`
  await db.streams.truncate(stream, (await db.streams.append(stream, '')).lastSeq + 1)
  await db.put(`${prefix}/#namespace/back`, '')
  const streams = Object.getPrototypeOf(db.streams), remove = streams.delete
  const stored = async () => (await all(db.streams.records(stream))).some(({ body }) => body.includes('kept'))
  const polls = t.mock.method(db, 'get').mock
  let deleted = false
  t.mock.method(streams, 'delete', async function (...args) {
    io.of('/back').emit('say', 'kept')
    await until('the server waits, or has stored its broadcast', () => polls.callCount() > 1 || stored())
    await remove.apply(this, args)
    deleted = true
  })
  const sweeper = new Server(http.createServer(), { adapter: createAdapter(db, { prefix, heartbeatInterval: 20 }) })
  await until('the sweep has deleted the stream', () => deleted).finally(() => sweeper.close())
  await until('the broadcast is in the new stream', stored)
})
