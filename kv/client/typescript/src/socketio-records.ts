// How the Socket.IO adapter stores messages as records.
import { randomBytes } from 'node:crypto'
import { type ClusterMessage, type ClusterResponse, MessageType, type Room } from 'socket.io-adapter'

export const recordBytesMax = 1 << 20
/** The type of Socket.IO's packets that carry events. */
export const eventPacket = 2

export interface Packet {
  type: number
  nsp?: string
  id?: number
  data: unknown[]
}

/** A broadcast that a client can recover. Without rooms, it is for everybody. */
export interface RoomEvent {
  rooms: Room[]
  except: Room[]
  data: unknown[]
}

/** Returns the event of a message, if it has one that can be recovered. */
export function eventOf(message: ClusterMessage): RoomEvent | undefined {
  if (message.type !== MessageType.BROADCAST || message.data.requestId !== undefined) return undefined
  const { opts } = message.data, packet = message.data.packet as Packet
  const recoverable = packet.type === eventPacket && packet.id === undefined && (opts.flags as typeof opts.flags | undefined)?.volatile === undefined
  return recoverable ? { rooms: opts.rooms, except: opts.except, data: packet.data } : undefined
}

// A stored value is a random tag, followed by JSON, as in Socket.IO's own packets. Binary data is an object whose only
// property is named by the tag, so no application's data can be mistaken for it.
const tagLength = 16

export function tagOf(body: Buffer): string {
  return body.toString('latin1', 0, tagLength)
}

export function encode(value: unknown): Buffer {
  const tag = randomBytes(tagLength * 3 / 4).toString('base64url')
  return Buffer.from(tag + JSON.stringify(value, function (this: Record<string, unknown>, key, converted: unknown) {
    const v = this[key]
    if (ArrayBuffer.isView(v)) return { [tag]: Buffer.from(v.buffer, v.byteOffset, v.byteLength).toString('base64') }
    return v instanceof ArrayBuffer ? { [tag]: Buffer.from(v).toString('base64') } : converted
  }))
}

export function decode(body: Buffer): unknown {
  const tag = tagOf(body), json = body.toString('utf8', tagLength)
  if (!json.includes(tag)) return JSON.parse(json)
  return JSON.parse(json, (_, value: unknown) => {
    const binary = (value as Record<string, unknown> | null)?.[tag]
    return typeof binary === 'string' ? Buffer.from(binary, 'base64') : value
  })
}

/** A piece of a response that exceeds one record. It travels in a heartbeat, so servers that know no parts ignore it. */
export interface Part {
  /** The server that has asked. */
  to: string
  /** The tag of the whole response. */
  of: string
  index: number
  count: number
  bytes: Buffer
}

/** A part fits into a record after base64 has added a third. */
const partBytes = 720 << 10
/** An incomplete response is dropped when no part has arrived for this long. */
const partWaitMs = 60_000

/** Returns the records of a response. */
export function split(response: ClusterResponse, to: string): Buffer[] {
  const body = encode(response), count = Math.ceil(body.length / partBytes)
  if (body.length <= recordBytesMax) return [body]
  return Array.from({ length: count }, (_, index) => {
    const part: Part = { to, of: tagOf(body), index, count, bytes: body.subarray(index * partBytes, (index + 1) * partBytes) }
    return encode({ type: MessageType.HEARTBEAT, uid: response.uid, nsp: response.nsp, part })
  })
}

/** Joins the parts of responses. */
export class Assembler {
  readonly #pending = new Map<string, { pieces: Buffer[], expiry: NodeJS.Timeout }>()

  /** Returns the response if this part completes it. A response that has lost a part is never returned. */
  add({ of, index, count, bytes }: Part): ClusterResponse | undefined {
    if (index === 0) this.#pending.set(of, { pieces: [], expiry: setTimeout(() => this.#pending.delete(of), partWaitMs).unref() })
    const response = this.#pending.get(of)
    if (response?.pieces.length !== index) return undefined
    response.expiry.refresh()
    if (response.pieces.push(bytes) < count) return undefined
    clearTimeout(response.expiry)
    this.#pending.delete(of)
    return decode(Buffer.concat(response.pieces)) as ClusterResponse
  }
}
