// The end of a namespace's stream, indexed by room. The Socket.IO clients that recover at about the same time share it, so
// a record is read once, and each client decodes only its own events.
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { ClusterMessage, Room } from 'socket.io-adapter'
import { BelowFloorError } from './errors.js'
import { decode, eventOf, type RoomEvent } from './socketio-records.js'
import type { Streams } from './streams.js'

/** Beyond this, events are only indexed, and read again by the clients that have missed them. */
const keptBytesMax = 64 << 20
const pageRecords = 1000
/** A recovery lets live events pass after it has decoded this many. */
const eventsPerTurn = 16

interface Entry {
  seq: number
  except: Room[]
  /** The record, or a read of it that is in flight. */
  body: Buffer | Promise<Buffer> | undefined
}

export class Backlog {
  readonly #streams: Streams
  readonly #stream: string
  /** The events of each room, in no order. Those for everybody have the key undefined. */
  readonly #rooms = new Map<Room | undefined, Entry[]>()
  /** All records after this number are indexed. */
  #after: number
  /** No earlier record exists. */
  #exhausted = false
  #keptBytes = 0
  #extending: Promise<void> | undefined

  /** The caller adds the events after seq. The backlog reads earlier ones when they are needed. */
  constructor(streams: Streams, stream: string, seq: number) {
    this.#streams = streams
    this.#stream = stream
    this.#after = seq
  }

  add(seq: number, body: Buffer, { rooms, except }: RoomEvent): void {
    const keep = this.#keptBytes + body.length <= keptBytesMax, entry = { seq, except, body: keep ? body : undefined }
    if (keep) this.#keptBytes += body.length
    for (const room of rooms.length > 0 ? rooms : [undefined]) {
      const entries = this.#rooms.get(room)
      if (entries) entries.push(entry)
      else this.#rooms.set(room, [entry])
    }
  }

  /** Returns the events for a socket in these rooms, in order. It fails with a BelowFloorError if records are gone. */
  async missed(rooms: Room[], after: number, upTo: number): Promise<{ seq: number, data: unknown[] }[]> {
    while (this.#after > after) {
      if (this.#exhausted) throw new BelowFloorError('the records were truncated')
      await (this.#extending ??= this.#extend().finally(() => { this.#extending = undefined }))
    }
    const isMissed = ({ seq, except }: Entry) => seq > after && seq <= upTo && !except.some((room) => rooms.includes(room))
    const entries = [...new Set([undefined, ...rooms].flatMap((room) => this.#rooms.get(room)?.filter(isMissed) ?? []))].sort((a, b) => a.seq - b.seq)
    const events = []
    for (let from = 0; from < entries.length; from += eventsPerTurn) {
      await nextTurn()
      const some = entries.slice(from, from + eventsPerTurn)
      for (const { seq, event } of await Promise.all(some.map(async (entry) => ({ seq: entry.seq, event: eventIn(await this.#body(entry)) })))) {
        if (event) events.push({ seq, data: event.data })
      }
    }
    return events
  }

  /** Indexes the page before the oldest indexed record. */
  async #extend(): Promise<void> {
    const { records } = await this.#streams.read(this.#stream, { before: this.#after + 1, reverse: true, limit: pageRecords })
    this.#exhausted = records[0]?.seq !== this.#after
    for (const { seq, body } of records) {
      if (seq !== this.#after) return
      const event = eventIn(body)
      if (event) this.add(seq, body, event)
      this.#after--
    }
  }

  async #body(entry: Entry): Promise<Buffer> {
    return entry.body ??= this.#streams.read(this.#stream, { after: entry.seq - 1, limit: 1 }).then(({ records: [record] }) => {
      if (record?.seq !== entry.seq) throw new BelowFloorError('the records were truncated')
      return record.body
    }).finally(() => { entry.body = undefined })
  }
}

/** Returns the event of a record. One that is empty or malformed has reached no client, so nobody has missed it. */
export function eventIn(body: Buffer): RoomEvent | undefined {
  try {
    return eventOf(decode(body) as ClusterMessage)
  } catch {
    return undefined
  }
}
