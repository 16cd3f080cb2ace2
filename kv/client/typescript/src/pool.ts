import { randomFillSync } from 'node:crypto'
import { isIP } from 'node:net'
import { Connection } from './connection.js'
import { ClosedError, invalid, UnavailableError } from './errors.js'
import { Pipe } from './pipe.js'
import { type Address, fetchRoots } from './trust.js'
import { type Bounds, onAbort, within } from './wait.js'

const connectMs = 10_000
/** How long a failure to connect is remembered. */
const reconnectMs = 100
/** How long other nodes are preferred to one that has not answered. */
const avoidMs = 1000

/** Returns the roots for a connection, or undefined for plaintext. */
type Roots = (address: Address, bounds: Bounds) => Promise<Buffer | undefined>

/** One endpoint. */
export class Node {
  lastAnswer = -Infinity
  avoidUntil = 0
  #connections: Connection[] = []
  #connecting: Promise<unknown> | undefined
  #pipe: Pipe | undefined
  #pipeConnection: Connection | undefined

  constructor(readonly address: Address, private readonly roots: Roots, private readonly closed: AbortSignal) {}

  /** Returns a connection with room for a call, if there is one. */
  available(): Connection | undefined {
    return this.#connections.find((c) => !c.full && !c.broken)
  }

  /** Adds a connection. Concurrent callers share the attempt. */
  connect(): Promise<unknown> {
    return this.#connecting ??= this.#open().then(() => { this.#connecting = undefined }, (err: unknown) => {
      setTimeout(() => { this.#connecting = undefined }, reconnectMs).unref()
      throw err
    })
  }

  async #open(): Promise<void> {
    // A node that is stopping completes the calls in progress, so a connection is closed only after its last one.
    const spent = this.#connections.filter((c) => c.broken && c.idle)
    this.#connections = this.#connections.filter((c) => !spent.includes(c))
    for (const c of spent) c.close(new UnavailableError('the connection has ended'))
    const bounds = { deadline: performance.now() + connectMs, signal: this.closed }
    this.#connections.push(await Connection.open(this.address, await this.roots(this.address, bounds), bounds))
    if (this.closed.aborted) this.close()
  }

  /** Makes a call on the pipe if that accepts it. A call that waits at the node would take a place there for too long. */
  call(connection: Connection, path: string, request: Uint8Array, authorization: string, bounds: Bounds, waits: boolean): Promise<Uint8Array> {
    if (waits) return connection.unary(path, request, authorization, bounds)
    if (this.#pipe?.accepts(request)) return this.#pipe.call(path, request, authorization, bounds)
    return connection.unary(path, request, authorization, bounds).then((response) => {
      const replace = !this.#pipe || performance.now() >= this.#pipe.replaceAt || this.#pipeConnection?.broken
      if (replace && !connection.broken && !connection.full) {
        this.#pipe = new Pipe(connection, authorization)
        this.#pipeConnection = connection
      }
      return response
    })
  }

  close(): void {
    for (const c of this.#connections.splice(0)) c.close(this.closed.reason as ClosedError)
  }
}

/** The nodes of a cluster, which all clients from one call of `connect` share. Any node serves any call. */
export class Pool {
  readonly nodes: Node[]
  readonly clock = new Clock()
  /** The fingerprint of the certificate authority by which nodes are verified; empty until the first credential is known. */
  authority = ''
  #first: number
  readonly #closing = new AbortController()

  constructor(endpoints: string[], plaintext: boolean, ca: Buffer | undefined) {
    if (endpoints.length === 0) throw invalid('endpoints', 'none given: pass them, or set VIPKV_ENDPOINTS')
    const roots: Roots = async (address, bounds) => plaintext ? undefined : ca ?? await fetchRoots(address, this.authority, bounds)
    this.nodes = [...new Set(endpoints)].map((endpoint) => new Node(addressOf(endpoint, plaintext), roots, this.closed))
    this.#first = Math.floor(Math.random() * this.nodes.length)
  }

  /** Aborts with a ClosedError. */
  get closed(): AbortSignal {
    return this.#closing.signal
  }

  /** Returns the node at which the call has failed least often, and of those one that has answered lately. */
  pick(failures: Map<Node, number> | undefined): Node {
    const now = performance.now()
    const rank = (node: Node) => 2 * (failures?.get(node) ?? 0) + Number(now < node.avoidUntil)
    const inTurn = [...this.nodes.slice(this.#first), ...this.nodes.slice(0, this.#first)]
    return inTurn.reduce((best, node) => rank(node) < rank(best) ? node : best)
  }

  /** Pauses, unless the signal aborts or the pool is closed. */
  sleep(ms: number, signal: AbortSignal | undefined): Promise<undefined> {
    return within({ deadline: Infinity, signal }, (resolve, reject) => {
      this.closed.throwIfAborted()
      const stop = () => {
        clearTimeout(timer)
        forget()
      }
      const end = () => {
        stop()
        if (this.closed.aborted) reject(this.closed.reason)
        else resolve(undefined)
      }
      const timer = setTimeout(end, ms), forget = onAbort(this.closed, end)
      return stop
    })
  }

  /** Makes further calls begin elsewhere. */
  avoid(node: Node): void {
    node.avoidUntil = performance.now() + avoidMs
    if (this.nodes[this.#first] === node) this.#first = (this.#first + 1) % this.nodes.length
  }

  close(): void {
    this.#closing.abort(new ClosedError('the client is closed'))
    for (const node of this.nodes) node.close()
  }
}

function addressOf(name: string, plaintext: boolean): Address {
  const [, bracketed, plain, digits] = /^(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):(\d{1,5})$/.exec(name) ?? []
  const host = bracketed ?? plain, port = Number(digits)
  if (host === undefined || port < 1 || port > 65535) throw invalid('endpoints', `"${name}" is not host:port`)
  const loopback = host === 'localhost' || host === '::1' || isIP(host) === 4 && host.startsWith('127.')
  if (plaintext && !loopback) throw invalid('endpoints', `${name} is not a loopback address: plaintext is allowed only on this machine`)
  return { name, host, port }
}

/** Estimates the cluster's time for request ids, because the cluster refuses an id that is over a second ahead. */
export class Clock {
  /** The cluster's time minus performance.now(). */
  #offset: number | undefined
  /** A request for the time that is in flight. */
  asking: Promise<unknown> | undefined

  get known(): boolean {
    return this.#offset !== undefined
  }

  observe(nowMs: number): void {
    if (nowMs > 0) this.#offset = nowMs - performance.now()
  }

  /** Returns a UUID of version 7. */
  newId(): Buffer {
    const id = randomFillSync(Buffer.allocUnsafe(16))
    id.writeUIntBE(Math.floor(this.#offset === undefined ? Date.now() : this.#offset + performance.now()), 0, 6)
    id.writeUInt8(0x70 | id.readUInt8(6) & 0x0f, 6)
    id.writeUInt8(0x80 | id.readUInt8(8) & 0x3f, 8)
    return id
  }
}

/** Returns the time of a version or a timestamp, in milliseconds since 1970. */
export function timeOf(version: bigint): number {
  return Number(version >> 18n)
}
