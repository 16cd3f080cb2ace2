// A Socket.IO cluster adapter. The servers of a namespace share one stream, and each applies its messages, also its own,
// in the order of that stream. So the number of the last record that a client has got says exactly what it has missed.
import { setTimeout as sleep } from 'node:timers/promises'
import {
  Adapter, type BroadcastOptions, type ClusterAdapterOptions, ClusterAdapterWithHeartbeat, type ClusterMessage, type ClusterResponse,
  MessageType, type Room, type Session, type SocketId,
} from 'socket.io-adapter'
import * as args from './args.js'
import type { Batch, Change } from './changes.js'
import { Client } from './client.js'
import { ClosedError, GapError, invalid } from './errors.js'
import { PacketOrder, type Socket } from './socketio-order.js'
import { Assembler, decode, encode, eventOf, eventPacket, type Packet, type Part, recordBytesMax, split, tagOf } from './socketio-records.js'
import { offsetOf, Sessions } from './socketio-sessions.js'
import { protect, register, sweep } from './socketio-sweep.js'

export interface AdapterOptions extends ClusterAdapterOptions {
  /** The names of the adapter's streams and keys begin with this. Default: 'socket.io'. */
  prefix?: string | undefined
  /** How long messages are kept for recovery. Default: 10 minutes, or twice `maxDisconnectionDuration` if that is more. */
  retentionMs?: number | undefined
  /** The most bytes of a namespace's messages that may wait for the cluster. Further ones fail. Default: 64 MiB. */
  queueBytes?: number | undefined
  /** Told when a message has reached only this server's clients, and of other failures. Default: process.emitWarning. */
  onError?: ((err: Error) => void) | undefined
}

/** What the adapter uses of Socket.IO's Namespace. */
interface Namespace {
  name: string
  sockets: Map<SocketId, Socket>
  server: { _opts: { connectionStateRecovery?: { maxDisconnectionDuration?: number } } }
  /** The middlewares. */
  _fns: ((socket: Socket) => void)[]
  /** Connects a socket that has passed or skipped them. */
  _doConnect(socket: Socket): void
}

/** Returns the value for the option `adapter` of a Socket.IO server. Close the server before the client. */
export function createAdapter(client: Client, options?: AdapterOptions): (namespace: unknown) => Adapter {
  if (!(client instanceof Client)) throw invalid('client', 'must be the result of connect()')
  const checked = args.fields(options, {
    prefix: args.text, retentionMs: args.between(60_000, Number.MAX_SAFE_INTEGER), queueBytes: args.natural, onError: args.callable,
    heartbeatInterval: args.positive, heartbeatTimeout: args.positive,
  })
  return function (namespace) { // Socket.IO calls it with `new`
    return new StreamAdapter(namespace as Namespace, client, checked)
  }
}

const batchBytesMax = 2 << 20
const batchRecordsMax = 1000
/** The cluster's limit for a time to live and for retention: 100 years. */
const keepMsMax = 100 * 365 * 86_400_000
const sweepIntervalMs = 3_600_000

/** A message of this server that it has not seen in the stream yet. */
interface Outgoing {
  tag: string
  body: Buffer
  /** Called when the message's turn in the stream has come. */
  resolve(offset: string): void
  reject(err: unknown): void
}

class StreamAdapter extends ClusterAdapterWithHeartbeat {
  readonly #namespace: Namespace
  readonly #client: Client
  readonly #options: AdapterOptions
  readonly #prefix: string
  readonly #stream: string
  readonly #retentionMs: number
  readonly #recoverable: boolean
  readonly #stop = new AbortController()
  /** Settles when the watch has begun, or has failed to. */
  #begun: Promise<void> = Promise.resolve()
  #epoch = ''
  /** The number of the last record that was applied. */
  #seq = 0
  readonly #outgoing = new Map<string, Outgoing>()
  #outgoingBytes = 0
  #unsent: Outgoing[] = []
  #flushing: Promise<void> | undefined
  readonly #sessions: Sessions
  readonly #order = new PacketOrder()
  readonly #assembler = new Assembler()

  constructor(namespace: Namespace, client: Client, options: AdapterOptions) {
    super(namespace, options)
    this.#namespace = namespace
    this.#client = client
    this.#options = options
    this.#prefix = options.prefix ?? 'socket.io'
    this.#stream = this.#prefix + namespace.name
    const recovery = namespace.server._opts.connectionStateRecovery
    const disconnectionMs = Math.min(keepMsMax, Math.ceil(recovery?.maxDisconnectionDuration ?? 0))
    this.#recoverable = Boolean(recovery)
    this.#retentionMs = Math.min(keepMsMax, options.retentionMs ?? Math.max(600_000, 2 * disconnectionMs))
    this.#sessions = new Sessions(client, this.#stream, disconnectionMs, {
      position: () => ({ epoch: this.#epoch, seq: this.#seq }),
      catchUp: async (seq) => {
        await this.#begun
        if (seq > this.#seq) await this.publishAndReturnOffset({ type: MessageType.HEARTBEAT })
      },
      report: (what, cause) => { this.#report(what, cause) },
    })
    void this.#follow()
    if (namespace.name === '/') void this.#sweep()
    super.init()
  }

  override init(): void {
    // The constructor has started the heartbeats, because Socket.IO calls this method only from 4.8.2 on.
  }

  /** Delivers the stored copy here too, so that all clients get the same data even if the caller changes it afterwards. */
  override async broadcast(packet: Packet, opts: BroadcastOptions): Promise<void> {
    if (opts.flags?.local) return super.broadcast(packet, opts)
    const rooms = [...opts.rooms], except = [...opts.except ?? []], { flags = {} } = opts
    const message: ClusterMessage = { type: MessageType.BROADCAST, uid: this.uid, nsp: this.#namespace.name, data: { packet, opts: { rooms, except, flags } } }
    let body: Buffer
    try {
      body = encode(message)
    } catch (err) {
      this.#report('a message was not sent to the other servers', err)
      return super.broadcast(packet, { ...opts, flags: { ...flags, local: true } })
    }
    const stored = () => (decode(body) as { data: { packet: Packet } }).data.packet, hasOffset = this.#recoverable && eventOf(message)
    const socket = this.#recoverable && rooms.length === 1 && except.length === 0 ? this.#namespace.sockets.get(rooms[0] ?? '') : undefined
    const inTurn = socket ? this.#order.reserve(socket, stored, flags) : (deliver: () => void) => { deliver() }
    await new Promise<void>((delivered) => {
      const settle = (offset?: string) => {
        inTurn(() => {
          try {
            const copy = stored()
            if (offset && hasOffset) copy.data.push(offset)
            Adapter.prototype.broadcast.call(this, copy, opts)
          } catch (err) {
            this.#report("a broadcast was not delivered to this server's clients", err)
          }
          delivered()
        })
      }
      this.#enqueue(() => [body], settle, () => { settle() })
    })
  }

  /** Resolves when the message's turn in the stream has come. After that, or after a failure, the base class applies it here. */
  protected doPublish(message: ClusterMessage): Promise<string> {
    return new Promise((resolve, reject) => { this.#enqueue(() => [encode(message)], resolve, reject) })
  }

  protected async doPublishResponse(requester: string, response: ClusterResponse): Promise<void> {
    await new Promise((resolve, reject) => { this.#enqueue(() => split(response, requester), resolve, reject) })
  }

  /** Queues all records of a message, each with these callbacks, or rejects the message at once. */
  #enqueue(records: () => Buffer[], resolve: Outgoing['resolve'], reject: Outgoing['reject']): void {
    let bodies: Buffer[], bytes = 0
    try {
      bodies = records()
      for (const { length } of bodies) {
        if (length > recordBytesMax) throw new Error(`it has ${length} bytes, and the limit is ${recordBytesMax}`)
        bytes += length
      }
      if (this.#outgoingBytes + bytes > (this.#options.queueBytes ?? 64 << 20)) throw new Error('too many are waiting for the cluster')
      this.#stop.signal.throwIfAborted()
    } catch (err) {
      if (!this.#stop.signal.aborted) this.#report('a message was not sent to the other servers', err)
      reject(err)
      return
    }
    for (const body of bodies) {
      const out = { tag: tagOf(body), body, resolve, reject }
      this.#outgoing.set(out.tag, out)
      this.#unsent.push(out)
    }
    this.#outgoingBytes += bytes
    this.#flushing ??= this.#flush()
  }

  /** Keeps one append in flight, so that messages keep their order whatever the client's options. */
  async #flush(): Promise<void> {
    do {
      await this.#begun.catch(() => undefined)
      let bytes = 0
      const end = this.#unsent.findIndex((out, i) => i === batchRecordsMax || (bytes += out.body.length) > batchBytesMax)
      const batch = this.#unsent.splice(0, end < 0 ? Infinity : end)
      try {
        await this.#begun
        if (batch.length > 0) await this.#client.streams.append(this.#stream, batch.map((out) => out.body))
      } catch (err) {
        this.#fail(batch, err)
      }
    } while (this.#unsent.length > 0)
    this.#flushing = undefined
  }

  #take(tag: string): Outgoing | undefined {
    const out = this.#outgoing.get(tag)
    this.#outgoing.delete(tag)
    this.#outgoingBytes -= out?.body.length ?? 0
    return out
  }

  #fail(messages: Outgoing[], err: unknown): void {
    const failed = messages.filter((out) => this.#take(out.tag))
    for (const out of failed) out.reject(err)
    if (failed.length > 0 && !this.#stop.signal.aborted) this.#report(`${failed.length} messages may not have reached the other servers`, err)
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stop
    for (;;) {
      const watch = this.#client.watch({ stream: this.#stream }, { signal })
      try {
        await (this.#begun = this.#begin(watch))
        for await (const { changes } of watch) {
          for (const change of changes) await this.#apply(change)
        }
      } catch (err) {
        this.#begun = Promise.reject(err)
        this.#begun.catch(() => undefined)
        this.#unsent = []
        this.#fail([...this.#outgoing.values()], err)
        await watch.return()
        if (!signal.aborted) this.#report('messages of the other servers may be missed', err)
        if (err instanceof ClosedError || await sleep(1000, false, { signal }).catch(() => true)) return
      }
    }
  }

  /** An empty record makes the stream if needed, and tells its epoch and the number from which the watch is complete. */
  async #begin(watch: AsyncGenerator<Batch>): Promise<void> {
    const { signal } = this.#stop, { streams } = this.#client
    if (this.#namespace.name !== '/') await protect(this.#client, this.#prefix, this.#namespace.name, signal)
    await watch.next()
    const { epoch, lastSeq } = await streams.append(this.#stream, '', { signal })
    await streams.retain(this.#stream, this.#retentionMs, { signal })
    this.#epoch = epoch.toString('hex')
    this.#seq = lastSeq
    this.#sessions.dropBacklog()
    if (this.#namespace.name === '/') return
    await register(this.#client, this.#prefix, this.#namespace.name, signal).catch((err: unknown) => {
      if (!signal.aborted) this.#report('the stream will not be removed when it is unused', err)
    })
  }

  /** The first sweep waits for some heartbeats, so that a server that starts has written to its own streams. */
  async #sweep(): Promise<void> {
    const { signal } = this.#stop, firstMs = Math.min(sweepIntervalMs, 12 * (this.#options.heartbeatInterval ?? 5000))
    for (let ms = firstMs; await sleep(ms, true, { signal, ref: false }).catch(() => false); ms = sweepIntervalMs) {
      try {
        await sweep(this.#client, this.#prefix, signal)
      } catch (err) {
        if (signal.aborted || err instanceof ClosedError) return
        this.#report('unused streams were not removed', err)
      }
    }
  }

  async #apply(change: Change): Promise<void> {
    if (change.kind === 'deleteStream' && change.floorSeq > this.#seq) throw new GapError('the stream was deleted')
    if (change.kind === 'redact' || change.kind === 'replace' || change.kind === 'truncate') this.#sessions.dropBacklog()
    if (change.kind !== 'append' || change.record.seq <= this.#seq) return
    if (change.truncated) throw new GapError('the stream was truncated')
    const { seq, body } = change.record, offset = offsetOf(this.#epoch, this.#seq = seq)
    if (body.length === 0) return
    const own = this.#take(tagOf(body))
    try {
      this.#sessions.observe(seq, body)
      if (!own) {
        const message = decode(body) as ClusterMessage & { part?: Part }
        this.onMessage(message, offset)
        const response = message.part?.to === this.uid && this.#assembler.add(message.part)
        if (response) this.onResponse(response)
      }
    } catch (err) {
      this.#report(`record ${seq} was not applied`, err)
    }
    if (!own) return
    own.resolve(offset)
    await Promise.resolve() // the base class awaits the result of doPublish, so it applies the message before the next record
  }

  override persistSession(session: Omit<Session, 'missedPackets'>): void {
    this.#sessions.save(session)
  }

  /**
   * Socket.IO takes null for "make a new session", although its types lack that. It would send missedPackets before the
   * middlewares run, and so again with each attempt. Therefore addAll sends them.
   */
  override async restoreSession(pid: string, offset: string): Promise<Session> {
    const session = await this.#sessions.restore(pid, offset)
    return session ? { ...session, missedPackets: [] } : null as unknown as Session
  }

  /** A restored socket gets broadcasts only once it is connected, which is when it joins its own room for the last time. */
  override addAll(id: SocketId, rooms: Set<Room>): void {
    void super.addAll(id, rooms)
    const socket = this.#namespace.sockets.get(id)
    if (!socket) return
    for (const data of this.#sessions.complete(id)) socket.packet({ type: eventPacket, data })
  }

  override delAll(id: SocketId): void {
    this.#sessions.abandon(id)
    super.delAll(id)
  }

  /** Waits for the sessions of the sockets that the server has just closed, so that another server can restore them. */
  // eslint-disable-next-line @typescript-eslint/no-misused-promises -- Socket.IO awaits the result
  override async close(): Promise<void> {
    super.close()
    const saved = this.#sessions.close()
    // Socket.IO goes on connecting sockets to a closed namespace, where they would get no events. A client whose transport
    // ends instead keeps its session, and tries again. An error from a middleware would make it give up.
    const turnAway = (socket: Socket) => { void saved.then(() => { socket.conn.close() }) }
    this.#namespace._fns.unshift(turnAway)
    this.#namespace._doConnect = turnAway
    await Promise.all([this.#flushing, saved])
    this.#stop.abort()
  }

  #report(what: string, cause: unknown): void {
    const err = new Error(`vipkv/socket.io: ${this.#stream}: ${what}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause })
    const { onError = (e: Error) => { process.emitWarning(e) } } = this.#options
    queueMicrotask(() => { onError(err) })
  }
}
