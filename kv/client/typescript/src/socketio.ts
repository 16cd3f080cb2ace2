// A Socket.IO cluster adapter. The servers of a namespace share one stream, and each applies its messages, also its own,
// in the order of that stream. So the number of the last record that a client has got says exactly what it has missed.
import { createHash, randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  Adapter, type ClusterAdapterOptions, ClusterAdapterWithHeartbeat, type ClusterMessage, type ClusterResponse, MessageType, type Room,
  type Session, type SocketId,
} from 'socket.io-adapter'
import * as args from './args.js'
import type { Batch, Change } from './changes.js'
import { Client } from './client.js'
import { BelowFloorError, ClosedError, ConditionFailedError, GapError, invalid } from './errors.js'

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
  sockets: Map<SocketId, unknown>
  server: { _opts: { connectionStateRecovery?: { maxDisconnectionDuration?: number } } }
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

const recordBytesMax = 1 << 20
const batchBytesMax = 2 << 20
const batchRecordsMax = 1000
/** A client that has missed more records of its namespace gets a new session. */
const recoveredRecordsMax = 100_000
/** The type of Socket.IO's packets that carry events. */
const eventPacket = 2

/** A message of this server that it has not seen in the stream yet. */
interface Outgoing {
  tag: string
  body: Buffer
  settled: Promise<string>
  resolve(offset: string): void
  reject(err: unknown): void
}

/** A session that is being restored, with the events for it that have arrived since. */
interface Recovery {
  rooms: Room[]
  events: unknown[][]
}

class StreamAdapter extends ClusterAdapterWithHeartbeat {
  readonly #namespace: Namespace
  readonly #client: Client
  readonly #options: AdapterOptions
  readonly #stream: string
  readonly #disconnectionMs: number
  readonly #stop = new AbortController()
  /** Settles when the watch has begun, or has failed to. */
  #begun: Promise<void> = Promise.resolve()
  #epoch = ''
  /** The number of the last record that was applied. */
  #seq = 0
  /** The offset of this server's own message while the base class has yet to apply it. */
  #applying: string | undefined
  readonly #outgoing = new Map<string, Outgoing>()
  #outgoingBytes = 0
  #unsent: Outgoing[] = []
  #flushing: Promise<void> | undefined
  readonly #saving = new Map<string, Promise<unknown>>()
  readonly #recoveries = new Map<SocketId, Recovery>()

  constructor(namespace: Namespace, client: Client, options: AdapterOptions) {
    super(namespace, options)
    this.#namespace = namespace
    this.#client = client
    this.#options = options
    this.#stream = `${options.prefix ?? 'socket.io'}${namespace.name}`
    this.#disconnectionMs = Math.ceil(namespace.server._opts.connectionStateRecovery?.maxDisconnectionDuration ?? 0)
    void this.#follow()
  }

  /** Resolves when the message's turn in the stream has come. After that, or after a failure, the base class applies it here. */
  protected doPublish(message: ClusterMessage | ClusterResponse): Promise<string> {
    let out: Outgoing
    try {
      out = outgoing(message)
      if (out.body.length > recordBytesMax) throw new Error(`it has ${out.body.length} bytes, and the limit is ${recordBytesMax}`)
      if (this.#outgoingBytes + out.body.length > (this.#options.queueBytes ?? 64 << 20)) throw new Error('too many are waiting for the cluster')
      this.#stop.signal.throwIfAborted()
    } catch (err) {
      if (!this.#stop.signal.aborted) this.#report('a message was not sent to the other servers', err)
      return Promise.reject(err)
    }
    this.#outgoing.set(out.tag, out)
    this.#outgoingBytes += out.body.length
    this.#unsent.push(out)
    this.#flushing ??= this.#flush()
    return out.settled
  }

  protected async doPublishResponse(_: string, response: ClusterResponse): Promise<void> {
    await this.doPublish(response)
  }

  /** Keeps one append in flight, because concurrent ones may overtake each other. */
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
    await watch.next()
    const { epoch, lastSeq } = await streams.append(this.#stream, '', { signal })
    await streams.retain(this.#stream, this.#options.retentionMs ?? Math.max(600_000, 2 * this.#disconnectionMs), { signal })
    this.#epoch = epoch.toString('hex')
    this.#seq = lastSeq
  }

  async #apply(change: Change): Promise<void> {
    if (change.kind === 'deleteStream' && change.floorSeq > this.#seq) throw new GapError('the stream was deleted')
    if (change.kind !== 'append' || change.record.seq <= this.#seq) return
    if (change.truncated) throw new GapError('the stream was truncated')
    const { seq, body } = change.record, offset = this.#offset(this.#seq = seq)
    if (body.length === 0) return
    const own = this.#take(tagOf(body))
    try {
      if (!own || this.#recoveries.size > 0) {
        const message = decode(body) as ClusterMessage
        for (const { rooms, events } of this.#recoveries.values()) events.push(...eventsFor(rooms, message, offset))
        if (!own) this.onMessage(message, offset)
      }
    } catch (err) {
      this.#report(`record ${seq} was not applied`, err)
    }
    if (!own) return
    own.resolve(this.#applying = offset)
    await own.settled // the base class has awaited it first, so it applies the message before the next record
    this.#applying = undefined
  }

  #offset(seq: number): string {
    return `${this.#epoch}-${seq}`
  }

  /** Whoever knows the private id can take the session over, and the names of keys are not encrypted. */
  #sessionKey(pid: string): string {
    return `${this.#stream}#${createHash('sha256').update(pid).digest('base64url')}`
  }

  override persistSession(session: Omit<Session, 'missedPackets'>): void {
    const save = async () => this.#client.put(this.#sessionKey(session.pid), encode(session), { ttlMs: Math.max(1, this.#disconnectionMs) })
    this.#saving.set(session.pid, save()
      .catch((err: unknown) => { this.#report('a session was not saved', err) })
      .finally(() => this.#saving.delete(session.pid)))
  }

  /** Both arguments come from a client. Socket.IO takes null for "make a new session", although its types lack that. */
  override async restoreSession(pid: string, offset: string): Promise<Session> {
    const [, epoch, seq] = /^([0-9a-f]{32})-(\d{1,15})$/.exec(offset) ?? []
    try {
      const session = epoch && /^[\w-]{1,64}$/.test(pid) ? await this.#restore(pid, epoch, Number(seq)) : undefined
      if (session) return session
    } catch (err) {
      if (!(err instanceof BelowFloorError || err instanceof ConditionFailedError)) this.#report('a session was not restored', err)
    }
    return null as unknown as Session
  }

  async #restore(pid: string, epoch: string, after: number): Promise<Session | undefined> {
    await Promise.all([this.#begun, this.#saving.get(pid)])
    const item = await this.#client.get(this.#sessionKey(pid))
    if (!item) return undefined
    await this.#client.delete(item.key, { ifVersion: item.version }) // only one connection gets the session
    if (after > this.#seq) await this.publishAndReturnOffset({ type: MessageType.HEARTBEAT }) // catch up with the client's old server
    const upTo = this.#seq, session = decode(item.value) as Session
    if (epoch !== this.#epoch || after > upTo || upTo - after > recoveredRecordsMax) return undefined
    const recovery = { rooms: session.rooms, events: [] }, missedPackets: unknown[][] = []
    const forget = () => { if (this.#recoveries.get(session.sid) === recovery) this.#recoveries.delete(session.sid) }
    this.#recoveries.set(session.sid, recovery)
    try {
      let seq = after
      for await (const record of this.#client.streams.records(this.#stream, { after, limit: upTo - after })) {
        if (record.seq !== ++seq) throw new BelowFloorError('the records were truncated')
        if (record.body.length > 0) missedPackets.push(...eventsFor(session.rooms, decode(record.body) as ClusterMessage, this.#offset(seq)))
      }
      if (seq !== upTo) throw new BelowFloorError('the records were truncated')
    } catch (err) {
      forget()
      throw err
    }
    setTimeout(forget, 120_000).unref() // in case a middleware never answers
    return { ...session, missedPackets }
  }

  /** A restored socket gets broadcasts only once it is connected, which is when it joins its own room for the last time. */
  override addAll(id: SocketId, rooms: Set<Room>): void {
    void super.addAll(id, rooms)
    const recovery = this.#recoveries.get(id)
    if (!recovery || !this.#namespace.sockets.has(id)) return
    this.#recoveries.delete(id)
    for (const data of recovery.events.filter((event) => event.at(-1) !== this.#applying)) {
      Adapter.prototype.broadcast.call(this, { type: eventPacket, data }, { rooms: new Set([id]) })
    }
  }

  override delAll(id: SocketId): void {
    this.#recoveries.delete(id)
    super.delAll(id)
  }

  /** Waits for the sessions of the sockets that the server has just closed, so that another server can restore them. */
  // eslint-disable-next-line @typescript-eslint/no-misused-promises -- Socket.IO awaits the result
  override async close(): Promise<void> {
    super.close()
    await Promise.all([this.#flushing, ...this.#saving.values()])
    this.#stop.abort()
  }

  #report(what: string, cause: unknown): void {
    const err = new Error(`vipkv/socket.io: ${this.#stream}: ${what}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause })
    const { onError = (e: Error) => { process.emitWarning(e) } } = this.#options
    queueMicrotask(() => { onError(err) })
  }
}

/** Returns the event that a message has for a socket in these rooms, if it has one that can be recovered. */
function eventsFor(rooms: Room[], message: ClusterMessage, offset: string): unknown[][] {
  if (message.type !== MessageType.BROADCAST || message.data.requestId !== undefined) return []
  const { opts } = message.data, packet = message.data.packet as { type: number, id?: number, data: unknown[] }
  const recoverable = packet.type === eventPacket && packet.id === undefined && (opts.flags as typeof opts.flags | undefined)?.volatile === undefined
  const addressed = (opts.rooms.length === 0 || rooms.some((room) => opts.rooms.includes(room))) && !rooms.some((room) => opts.except.includes(room))
  return recoverable && addressed ? [[...packet.data, offset]] : []
}

function outgoing(message: unknown): Outgoing {
  const body = encode(message), out = { tag: tagOf(body), body } as Outgoing
  out.settled = new Promise((resolve, reject) => Object.assign(out, { resolve, reject }))
  return out
}

// A stored value is a random tag, followed by JSON, as in Socket.IO's own packets. Binary data is an object whose only
// property is named by the tag, so no application's data can be mistaken for it.
const tagLength = 16

function tagOf(body: Buffer): string {
  return body.toString('latin1', 0, tagLength)
}

function encode(value: unknown): Buffer {
  const tag = randomBytes(tagLength * 3 / 4).toString('base64url')
  return Buffer.from(tag + JSON.stringify(value, function (this: Record<string, unknown>, key, converted: unknown) {
    const v = this[key]
    if (ArrayBuffer.isView(v)) return { [tag]: Buffer.from(v.buffer, v.byteOffset, v.byteLength).toString('base64') }
    return v instanceof ArrayBuffer ? { [tag]: Buffer.from(v).toString('base64') } : converted
  }))
}

function decode(body: Buffer): unknown {
  const tag = tagOf(body), json = body.toString('utf8', tagLength)
  if (!json.includes(tag)) return JSON.parse(json)
  return JSON.parse(json, (_, value: unknown) => {
    const binary = (value as Record<string, unknown> | null)?.[tag]
    return typeof binary === 'string' ? Buffer.from(binary, 'base64') : value
  })
}
