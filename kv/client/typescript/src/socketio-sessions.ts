// Socket.IO's connection state recovery. The session of a disconnected client is a key. A recovery reads it, collects the
// missed events, and only then claims it by deleting the key. If the socket does not connect after all, the key is put back.
import { createHash } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Session, SocketId } from 'socket.io-adapter'
import type { Client } from './client.js'
import { BelowFloorError, ConditionFailedError } from './errors.js'
import { Semaphore } from './semaphore.js'
import { Backlog, eventIn } from './socketio-backlog.js'
import { decode, encode } from './socketio-records.js'

/** A client that has missed more records of its namespace gets a new session. */
const recoveredRecordsMax = 100_000
/** Further recoveries wait, so that live events do not queue behind their calls. */
const runningMax = 64
/** How long a backlog is shared and extended. */
const backlogMs = 120_000
/** How long a claimed session waits for the middlewares. */
const connectMs = 120_000

type Saved = Omit<Session, 'missedPackets'>

/** What sessions need of the adapter that follows the stream. */
interface Follower {
  /** Returns the last record that was applied. */
  position(): { epoch: string, seq: number }
  /** Waits until a record is applied, if it exists. */
  catchUp(seq: number): Promise<void>
  report(what: string, cause: unknown): void
}

/** A session that is being restored, with the events for it so far. */
interface Recovery {
  session: Saved
  events: unknown[][]
  /** Set once the key is deleted. */
  claim?: { value: Buffer, expiresMs: number, timer: NodeJS.Timeout }
}

export function offsetOf(epoch: string, seq: number): string {
  return `${epoch}-${seq}`
}

export class Sessions {
  readonly #client: Client
  readonly #stream: string
  readonly #ttlMs: number
  readonly #follower: Follower
  /** The latest save and the latest attempt to restore that are in flight, by private id. */
  readonly #saving = new Map<string, Promise<unknown>>()
  readonly #restoring = new Map<string, Promise<unknown>>()
  readonly #recoveries = new Map<SocketId, Recovery>()
  readonly #running = new Semaphore(runningMax)
  #backlog: Backlog | undefined
  #backlogTimer: NodeJS.Timeout | undefined
  #closed = false

  constructor(client: Client, stream: string, ttlMs: number, follower: Follower) {
    this.#client = client
    this.#stream = stream
    this.#ttlMs = ttlMs
    this.#follower = follower
  }

  save(session: Saved): void {
    this.#put(session.pid, () => encode(session), this.#ttlMs)
  }

  /** Claims a session, or returns undefined. Both arguments come from a client. Either complete or abandon follows a claim. */
  async restore(pid: string, offset: string): Promise<Saved | undefined> {
    const [, epoch, seq] = /^([0-9a-f]{32})-(\d{1,15})$/.exec(offset) ?? []
    if (!epoch || !/^[\w-]{1,64}$/.test(pid)) return undefined
    // A client may have given up on an earlier attempt. Socket.IO abandons that one within a turn after its end.
    const attempt = Promise.resolve(this.#restoring.get(pid)).then(() => this.#attempt(pid, epoch, Number(seq)))
    track(this.#restoring, pid, attempt.then(() => nextTurn()))
    const session = await attempt
    return this.#closed ? undefined : session // close puts it back
  }

  /** Ends the recovery of a socket that has connected, and returns the events that it has missed. */
  complete(id: SocketId): unknown[][] {
    return this.#take(id)?.events ?? []
  }

  /** Puts the session back for the rest of its time, if the socket has ended before it connected. */
  abandon(id: SocketId): void {
    const { session, claim } = this.#take(id) ?? {}
    if (session && claim) this.#put(session.pid, () => claim.value, Math.min(this.#ttlMs, claim.expiresMs - Date.now()))
  }

  /** Takes note of a record that is being applied. */
  observe(seq: number, body: Buffer): void {
    const event = (this.#backlog !== undefined || this.#recoveries.size > 0) && eventIn(body)
    if (!event) return
    this.#backlog?.add(seq, body, event)
    const data = [...event.data, offsetOf(this.#follower.position().epoch, seq)]
    for (const { session: { rooms }, events } of this.#recoveries.values()) {
      const included = event.rooms.length === 0 || rooms.some((room) => event.rooms.includes(room))
      if (included && !rooms.some((room) => event.except.includes(room))) events.push(data)
    }
  }

  /** Makes later recoveries read the stream again. That is needed when records have changed, or were not observed. */
  dropBacklog(): void {
    clearTimeout(this.#backlogTimer)
    this.#backlog = undefined
  }

  /** Waits until all sessions are stored, including those of unfinished recoveries. */
  async close(): Promise<void> {
    this.#closed = true
    await Promise.all(this.#restoring.values())
    for (const id of this.#recoveries.keys()) this.abandon(id)
    this.dropBacklog()
    await Promise.all(this.#saving.values())
  }

  async #attempt(pid: string, epoch: string, after: number): Promise<Saved | undefined> {
    await this.#running.acquire()
    try {
      return this.#closed ? undefined : await this.#claim(pid, epoch, after)
    } catch (err) {
      if (!(err instanceof BelowFloorError || err instanceof ConditionFailedError)) this.#follower.report('a session was not restored', err)
      return undefined
    } finally {
      this.#running.release()
    }
  }

  async #claim(pid: string, epoch: string, after: number): Promise<Saved | undefined> {
    await this.#saving.get(pid)
    const item = await this.#client.get(this.#key(pid))
    if (!item) return undefined
    await this.#follower.catchUp(after) // the client's old server may have been ahead
    const now = this.#follower.position(), session = decode(item.value) as Saved, recovery: Recovery = { session, events: [] }
    if (epoch !== now.epoch || after > now.seq || now.seq - after > recoveredRecordsMax) return undefined
    if (!this.#backlog) {
      this.#backlog = new Backlog(this.#client.streams, this.#stream, now.seq)
      this.#backlogTimer = setTimeout(() => { this.dropBacklog() }, backlogMs).unref()
    }
    this.#recoveries.set(session.sid, recovery)
    try {
      const missed = await this.#backlog.missed(session.rooms, after, now.seq)
      recovery.events = missed.map(({ seq, data }) => [...data, offsetOf(epoch, seq)]).concat(recovery.events)
      await this.#client.delete(item.key, { ifVersion: item.version }) // only one connection gets the session
    } catch (err) {
      this.#recoveries.delete(session.sid)
      throw err
    }
    recovery.claim = { value: item.value, expiresMs: item.expiresMs ?? Infinity, timer: setTimeout(() => this.#take(session.sid), connectMs).unref() }
    return session
  }

  /** Removes and returns a recovery that has claimed its session. */
  #take(id: SocketId): Recovery | undefined {
    const recovery = this.#recoveries.get(id)
    if (!recovery?.claim) return undefined
    clearTimeout(recovery.claim.timer)
    this.#recoveries.delete(id)
    return recovery
  }

  #put(pid: string, value: () => Buffer, ttlMs: number): void {
    const put = async () => this.#client.put(this.#key(pid), value(), { ttlMs: Math.max(1, ttlMs) })
    track(this.#saving, pid, put().catch((err: unknown) => { this.#follower.report('a session was not saved', err) }))
  }

  /** Whoever knows the private id can take the session over, and the names of keys are not encrypted. */
  #key(pid: string): string {
    return `${this.#stream}#${createHash('sha256').update(pid).digest('base64url')}`
  }
}

/** Keeps a promise in a map until it resolves or is replaced. */
function track(pending: Map<string, Promise<unknown>>, key: string, promise: Promise<unknown>): void {
  pending.set(key, promise)
  void promise.then(() => pending.get(key) === promise && pending.delete(key))
}
