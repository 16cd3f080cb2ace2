import { randomFillSync } from 'node:crypto'
import { isIP } from 'node:net'
import { Addresses } from './addresses.js'
import { Backoff, jitter, Outage, SpareBudget } from './backoff.js'
import { type AnswerBounds, Connection } from './connection.js'
import { ClosedError, invalid, UnavailableError, UntrustedServerError, type VipkvError } from './errors.js'
import { Gate } from './gate.js'
import { Pipe } from './pipe.js'
import { RetryBudget } from './retry-budget.js'
import { Primaries } from './sites.js'
import { type Address, fetchRoots } from './trust.js'
import { type Bounds, onAbort, share, within } from './wait.js'

const connectMs = 30_000
/** How long a failure to connect is remembered. */
const reconnectMinMs = 100, reconnectMaxMs = 1500
/** Within this time, another attempt to connect may begin beside those in progress. Each of those doubles it. */
const connectAgainMs = 2000
/** During a switch, both sites refuse for a moment. So a client with several endpoints lets this many gaps of its budget pass first. */
const switchGaps = 2
/**
 * So many endpoints are taken for the addresses of nodes, unless a route shows otherwise. A spare then leads to the same node, and only
 * slows it. But some may be balancers after all, or names that have moved, so spares begin after an outage of `nodeSparesAfterMs`.
 */
const nodeEndpointsMin = 3, nodeSparesAfterMs = 30_000
const stallReportGapMs = 10_000
/** How many connections to one endpoint may stay open only for their calls and watches in progress. */
const spentMax = 8
/** How long other nodes are preferred to one that has not answered. */
const avoidMs = 1000
/** Bounds the ranges of which a pool remembers an outage. */
const rangeOutagesMax = 4096

/** Returns the roots for a connection, or undefined for plaintext. */
type Roots = (address: Address, ip: string, bounds: Bounds) => Promise<Buffer | undefined>

type Suspicion = 'silent' | 'standby'

/** The time between two questions to a node whether it is slow. */
export const askGapMs = 10_000

/** What a client knows about the pace of one endpoint. */
export class Pace {
  askAt: number | undefined
  standIn: Node | undefined
  /** When the endpoint may get another connection while it is slow, and how many it has got. */
  redialAt = 0
  redials = 0

  /** Reports whether the endpoint, which has just served a call or a watch, should be asked now. */
  takeTurn(): boolean {
    const now = performance.now()
    if (now < (this.askAt ??= now + askGapMs)) return false
    this.askAt = now + askGapMs
    this.standIn = undefined
    return true
  }

  /** Returns the endpoint that gets the calls for this one. */
  currentStandIn(now: number): Node | undefined {
    return now < (this.askAt ?? 0) ? this.standIn : undefined
  }
}

/** One endpoint. If it is a balancer, each connection may lead to another node. */
export class Node {
  avoidUntil = 0
  /** A node advertises this address, so each connection leads there. */
  oneNode = false
  readonly gate = new Gate()
  readonly pace = new Pace()
  readonly retries = new RetryBudget()
  #connections: Connection[] = []
  /** The newest attempt to connect, which callers share until #connectAgainAt. */
  #connecting: Promise<void> = Promise.resolve()
  #connectAgainAt = 0
  /** Functions that end the waits for the attempts in progress. */
  readonly #waiting = new Set<() => void>()
  /** Ends the attempts in progress. */
  #wanted = new AbortController()
  readonly #reconnects = new Backoff(reconnectMinMs, reconnectMaxMs)
  readonly #addresses: Addresses
  /** The connection that the attempts in progress are to replace. */
  #suspect: { connection: Connection, reason: Suspicion } | undefined
  /** Those of the last connection, which save the next one a handshake. */
  #knownRoots: Buffer | undefined
  readonly #pipes = new WeakMap<Connection, Pipe>()

  constructor(readonly address: Address, private readonly roots: Roots, private readonly pool: Pool) {
    this.#addresses = new Addresses(address)
  }

  /** Returns a connection with room for a call, if there is one. */
  available(): Connection | undefined {
    return this.#connections.find((c) => !c.full && !c.spent)
  }

  /**
   * Opens a spare connection, if that can help and the budget allows it. It may lead to a better node. But the node may just be
   * slow, and handshakes would slow it further. So calls stay on the old connection until the spare is established, and the
   * spare is dropped if a silent connection answers first.
   */
  suspect(connection: Connection, reason: Suspicion): void {
    if (connection.spent || reason === 'silent' && this.oneNode || performance.now() < this.#connectAgainAt) return
    if (!this.pool.sparesCanHelp) return
    if (!this.pool.spares[reason].take()) return
    if (!this.#suspect) this.#addresses.avoid(connection.ip)
    this.#suspect = { connection, reason }
    this.connect().catch(() => undefined) // the old connection stays
  }

  /** Records that the node behind a connection works. */
  answered(connection: Connection): void {
    connection.lastAnswer = performance.now()
    connection.abortedMs = 0
    if (this.#suspect?.connection === connection && this.#suspect.reason === 'silent') this.#stopConnecting()
  }

  /** Waits if a silent connection is about to be replaced, which may save a whole attempt. */
  async awaitSpare(bounds: Bounds): Promise<void> {
    if (this.#suspect?.reason === 'silent') await share(bounds, this.#connecting).catch(() => undefined)
  }

  #stopConnecting(): void {
    this.#wanted.abort(new UnavailableError('the connection is not needed'))
    this.#wanted = new AbortController()
    this.#suspect = undefined
    this.#connectAgainAt = this.#reconnects.failures = 0
    for (const resolve of this.#waiting) resolve()
    this.#waiting.clear()
  }

  /** Adds a connection. An attempt that takes long may have met a frozen node or a slow link, so the first to succeed wins. */
  connect(): Promise<void> {
    this.pool.closed.throwIfAborted()
    if (performance.now() < this.#connectAgainAt) return this.#connecting
    this.#connectAgainAt = performance.now() + jitter(connectAgainMs * 2 ** this.#waiting.size)
    const attempt: Promise<void> = new Promise<void>((resolve, reject) => {
      this.#waiting.add(resolve)
      this.#open().catch((err: unknown) => {
        if (!this.#waiting.delete(resolve)) return
        if (this.#connecting === attempt) this.#connectAgainAt = performance.now() + this.#reconnects.nextMs()
        reject(err)
      })
    })
    return this.#connecting = attempt
  }

  async #open(): Promise<void> {
    // A node that is stopping completes the calls in progress, so a connection is closed only after its last one.
    const draining = this.#connections.filter((c) => c.spent && !c.idle).slice(-spentMax)
    const ended = this.#connections.filter((c) => c.spent && !draining.includes(c))
    this.#connections = this.#connections.filter((c) => !ended.includes(c))
    for (const c of ended) c.close(new UnavailableError('the connection has ended'))

    const { signal } = this.#wanted, connection = await this.#openAny({ deadline: performance.now() + connectMs, signal })
    if (signal.aborted) connection.retire()
    signal.throwIfAborted()
    connection.onGeneration = (authorization, generation) => { this.pool.primaries.served(authorization, this, generation) }
    this.#suspect?.connection.retire()
    this.#connections.push(connection)
    this.#stopConnecting()
  }

  /** Opens another connection. If it passes the check, it replaces all others, and gets their watches. */
  async redial(check: (connection: Connection) => Promise<boolean>): Promise<void> {
    for (const { ip } of this.#connections) this.#addresses.avoid(ip)
    const connection = await this.#openAny({ deadline: performance.now() + connectMs, signal: this.#wanted.signal })
    if (!await check(connection).catch(() => false) || this.pool.closed.aborted) {
      connection.retire()
      return
    }
    connection.onGeneration = (authorization, generation) => { this.pool.primaries.served(authorization, this, generation) }
    for (const old of this.#connections) old.retire()
    this.moveWatches()
    this.#connections.push(connection)
    this.#stopConnecting()
  }

  /** Makes the watches on all connections start again, at the node that then gets new calls. */
  moveWatches(): void {
    for (const { watchMovers } of this.#connections) for (const move of watchMovers) move()
  }

  /** Connects to the first of the endpoint's addresses that does not fail. */
  async #openAny(bounds: Bounds): Promise<Connection> {
    let failure: unknown
    for (const ip of await share(bounds, this.#addresses.lookUp())) {
      this.#addresses.avoid(ip) // so that an attempt beside this one takes another
      try {
        const roots = this.#knownRoots ??= await this.roots(this.address, ip, bounds)
        const connection = await Connection.open(this.address, ip, roots, bounds)
        this.#addresses.works(ip)
        return connection
      } catch (err) {
        if (bounds.signal?.aborted || performance.now() >= bounds.deadline) throw err
        this.#knownRoots = undefined // the authority may have a successor
        if (!(failure instanceof UntrustedServerError)) failure = err
      }
    }
    throw failure
  }

  pipeOf(connection: Connection): Pipe | undefined {
    return this.#pipes.get(connection)
  }

  /** Makes a call on the pipe if that accepts it. A call that waits at the node would take a place there for too long. */
  call(connection: Connection, path: string, request: Uint8Array, authorization: string, bounds: AnswerBounds, waits: boolean): Promise<Uint8Array> {
    if (waits) return connection.unary(path, request, authorization, bounds)
    const pipe = this.#pipes.get(connection)
    if (pipe?.accepts(request)) return pipe.call(path, request, authorization, bounds)
    return connection.unary(path, request, authorization, bounds).then((response) => {
      const replace = performance.now() >= (this.#pipes.get(connection)?.replaceAt ?? 0)
      if (replace && !connection.spent && !connection.full) this.#pipes.set(connection, new Pipe(connection, this.gate, authorization))
      return response
    })
  }

  close(): void {
    this.#wanted.abort(this.pool.closed.reason)
    for (const c of this.#connections.splice(0)) c.close(this.pool.closed.reason as ClosedError)
  }
}

/** The nodes of a cluster, which all clients from one call of `connect` share. Any node serves any call. */
export class Pool {
  /** The calls in progress with which syncs read ahead. */
  readsAhead = 0
  readonly nodes: Node[]
  readonly clock = new Clock()
  readonly primaries = new Primaries<Node>()
  readonly outage = new Outage()
  /** There are two budgets, so that the refusals of a standby cannot keep the client at a silent node of the primary. */
  readonly spares: Record<Suspicion, SpareBudget>
  /** The fingerprint of the certificate authority by which nodes are verified; empty until the first credential is known. */
  authority = ''
  #first: number
  #nextStallReport = 0
  #behindBalancers = false
  readonly #rangeOutages = new Map<number, Outage>()
  readonly #closing = new AbortController()

  constructor(endpoints: string[], plaintext: boolean, ca: Buffer | undefined, private readonly onStall = warnOfStall) {
    if (endpoints.length === 0) throw invalid('endpoints', 'none given: pass them, or set VIPKV_ENDPOINTS')
    const roots: Roots = async (address, ip, bounds) => plaintext ? undefined : ca ?? await fetchRoots(address, ip, this.authority, bounds)
    this.nodes = [...new Set(endpoints)].map((endpoint) => new Node(addressOf(endpoint, plaintext), roots, this))
    this.spares = { silent: new SpareBudget(0), standby: new SpareBudget(this.nodes.length > 1 ? switchGaps : 0) }
    this.#first = Math.floor(Math.random() * this.nodes.length)
  }

  /** The number of timeouts after which a call's attempts get twice the time. One endpoint may stand for several nodes. */
  get round(): number {
    return Math.min(Math.max(this.nodes.length, 2), 3)
  }

  get sparesCanHelp(): boolean {
    return this.nodes.length < nodeEndpointsMin || this.#behindBalancers || this.outage.durationMs >= nodeSparesAfterMs
  }

  /** Aborts with a ClosedError. */
  get closed(): AbortSignal {
    return this.#closing.signal
  }

  /** Returns the node at which the call has failed least often, and of those one that has answered lately, if possible `preferred`. */
  pick(failures: Map<Node, number> | undefined, preferred?: Node): Node {
    const now = performance.now()
    const rank = (node: Node) => 2 * (failures?.get(node) ?? 0) + Number(now < node.avoidUntil)
    const inTurn = [...this.nodes.slice(this.#first), ...this.nodes.slice(0, this.#first)]
    if (preferred) inTurn.unshift(preferred.pace.currentStandIn(now) ?? preferred)
    return inTurn.reduce((best, node) => rank(node) < rank(best) ? node : best)
  }

  /** Calls to other ranges keep ending the pool's outage. So a range without a leader has its own, which paces the retries of its calls. */
  outageOf(rangeId: number): Outage {
    let outage = this.#rangeOutages.get(rangeId)
    if (!outage && this.#rangeOutages.size >= rangeOutagesMax) this.#rangeOutages.clear()
    if (!outage) this.#rangeOutages.set(rangeId, outage = new Outage())
    return outage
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

  /** Marks the endpoints that are the address of one replica. If nodes advertise a balancer, their addresses are the same. */
  noteNodes(replicas: string[]): void {
    for (const node of this.nodes) node.oneNode = replicas.length > 1 && replicas.filter((name) => name === node.address.name).length === 1
    this.#behindBalancers = !this.nodes.some((node) => node.oneNode)
  }

  /** Tells the application that a watch cannot reconnect, unless it has just been told. */
  reportStall(err: VipkvError): void {
    if (performance.now() < this.#nextStallReport) return
    this.#nextStallReport = performance.now() + stallReportGapMs
    this.onStall(err)
  }

  /** Makes further calls begin elsewhere. */
  avoid(node: Node): void {
    node.avoidUntil = performance.now() + avoidMs
    if (this.nodes[this.#first] === node) this.#first = (this.#first + 1) % this.nodes.length
    for (const { pace } of this.nodes) if (pace.standIn === node) pace.standIn = undefined
  }

  /** Makes the calls that would begin at a slow node begin at another one, also those that prefer it as their primary. */
  move(slow: Node, other: Node): void {
    slow.pace.standIn = other
    other.pace.standIn = undefined
    if (this.nodes[this.#first] === slow) this.#first = this.nodes.indexOf(other)
  }

  close(): void {
    this.#closing.abort(new ClosedError('the client is closed'))
    for (const node of this.nodes) node.close()
  }
}

function warnOfStall(err: VipkvError): void {
  process.emitWarning(`a watch or consumer of VIPKV cannot reconnect, and keeps trying: ${err.message}`)
}

function addressOf(name: string, plaintext: boolean): Address {
  const [, bracketed, plain, digits] = /^(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):(\d{1,5})$/.exec(name) ?? []
  const host = bracketed ?? plain, port = Number(digits)
  if (host === undefined || port < 1 || port > 65535) throw invalid('endpoints', `"${name}" is not host:port`)
  const loopback = host === 'localhost' || host === '::1' || isIP(host) === 4 && host.startsWith('127.')
  if (plaintext && !loopback) throw invalid('endpoints', `${name} is not a loopback address: plaintext is allowed only on this machine`)
  return { name, host, port }
}

/** Half of the age up to which the cluster accepts a request id. */
const idAgeMaxMs = 300_000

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

  /** Returns a UUID of version 7. It has the time at which its call began, so that a node notices a call from before a promotion. */
  newId(ageMs = 0): Buffer {
    const id = randomFillSync(Buffer.allocUnsafe(16))
    const now = this.#offset === undefined ? Date.now() : this.#offset + performance.now()
    id.writeUIntBE(Math.floor(now - Math.min(ageMs, idAgeMaxMs)), 0, 6)
    id.writeUInt8(0x70 | id.readUInt8(6) & 0x0f, 6)
    id.writeUInt8(0x80 | id.readUInt8(8) & 0x3f, 8)
    return id
  }
}

/** Returns the time of a version or a timestamp, in milliseconds since 1970. */
export function timeOf(version: bigint): number {
  return Number(version >> 18n)
}
