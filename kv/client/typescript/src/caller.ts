// The retry loop. Its invariants are those of the Go client:
//   I1. Once an attempt may have been executed, all further attempts have the same request id.
//   I2. After such an attempt, the call succeeds, or fails with an AmbiguousError, or with an error that proves that no
//       attempt took effect.
//   I3. A credential is sent only to servers that were verified against the authority that it names.
import { create, type DescMethod, fromBinary, type Message, type MessageInitShape, type MessageShape, toBinary } from '@bufbuild/protobuf'
import { MethodOptions_IdempotencyLevel } from '@bufbuild/protobuf/wkt'
import { jitter, type Outage } from './backoff.js'
import { CallInfo } from './call-info.js'
import { type AnswerBounds, type Connection, pathOf } from './connection.js'
import { Bearer, type Credential } from './credential.js'
import * as errors from './errors.js'
import type { Outcome, Turn } from './gate.js'
import { KV, type LocateResponse } from './gen/vipkv/v1/kv_pb.js'
import type { RequestId } from './gen/vipkv/v1/request_pb.js'
import { OrderedWrite } from './order-sequences.js'
import { targetsOf } from './order-targets.js'
import type { WriteOrder } from './order.js'
import { type Node, type Pool, timeOf } from './pool.js'
import type { RetryBudget } from './retry-budget.js'
import { ambiguous, classify, isOverloaded, isUnreachable, provesNoEffect } from './retry.js'
import { Semaphore } from './semaphore.js'
import { isUnknownHere, withGeneration } from './sites.js'
import { leaveIfSlow } from './slow-nodes.js'
import { type Bounds, share, slowLoopMs, wasBlockedSince } from './wait.js'

/** An attempt gets the time to send the large requests on its connection at this rate, because gRPC reports no progress. */
const uploadBytesPerMs = 200, largeRequestBytes = 32 << 10
/** A waiting call is shed when the time until its deadline has fallen to this, or to half if that is less. */
const sendMarginMs = 500
const backoffMaxMs = 500
/** Bounds the pause after a standby's refusal, so that a switch is noticed soon. */
const standbyPauseMaxMs = 100
/** After this many refusals by a standby, the nodes that did not know the credential are tried again. */
const recheckRefusals = 8
/** So many timeouts of a call may be put down to a blocked event loop. A process that is always late must leave a bad node too. */
const excusesMax = 2
/** If an attempt has waited at the node for this long before its token is refused, the token was good and has run out. */
const outlivedMs = 500
/** The least time between two questions of #seekPromotion. */
const seekGapMs = 500

/**
 * What the client knew when the application made a call. By it, a node tells whether the call's numbers may be from before a
 * promotion, a recovery or a replacement.
 */
export interface CallStart {
  at: number
  generation: bigint
}

export interface Settings {
  timeoutMs: number
  attemptTimeoutMs: number
  /** Servers are verified against the authority in the credential. */
  pinned: boolean
  /** Undefined if writes may overtake each other. */
  order: WriteOrder | undefined
}

export interface RunOptions {
  signal?: AbortSignal | undefined
  /** Extends the timeouts of the call and of each attempt. */
  extraMs?: number
  /** How long the node may wait for something to happen before it answers. */
  waitMs?: number | undefined
  /** An earlier call has sent the same request, with an unknown outcome. */
  resumed?: boolean
  /** Default: now. */
  start?: CallStart | undefined
  /** The call can be repeated at will, so it does not count as a write. */
  harmless?: boolean
  /** The call takes no place in a node's window, because it starts a watch or keeps work alive. Calls with waitMs take none either. */
  ungated?: boolean
  /** The call takes no place in the order of writes. */
  unordered?: boolean
  /** The part of the timeout that has passed in the wait for earlier writes. */
  spentMs?: number
  /** The client has made the request id, or will. Default: the id is empty. */
  ownId?: boolean
  /** Describes the attempts that the write has made in a sequence. */
  info?: CallInfo
  /** Is called when the call begins to wait for a range without a leader. It should then hold nothing that other calls need. */
  onRangeWait?: (() => void) | undefined
}

export interface Attempt extends AnswerBounds {
  node: Node
  connection: Connection
  authorization: string
  /** Uploads extend the deadline by at most half of the time until this, so that another node can be tried. */
  callDeadline: number
  /** There is no other endpoint, so the request's own upload may take all the time. */
  alone: boolean
  /** What is left of the call's `waitMs`, and at least 1. */
  waitMs?: number
}

/** What stays the same in all attempts of a call. */
export interface Operation<T> extends RunOptions {
  /** The request, if it is a write. */
  write?: Message | undefined
  /** The request's id. If it is empty, the first attempt fills it in. */
  id?: RequestId | undefined
  /** Returns the size of the request, if it is a write. */
  bytes?: () => number
  send(attempt: Attempt): Promise<T>
}

/** The state of a call across its attempts. */
class Progress {
  failures: Map<Node, number> | undefined
  node: Node | undefined
  connection: Connection | undefined
  /** When the newest attempt got its connection. */
  connectedAt = 0
  /** The credential's header, and the same with the tenant's generation. */
  header = ''
  authorization = ''
  /** A node has sent the call to the other site. */
  otherSite = false
  /** The next attempt needs no pause. */
  atOnce = false
  /** The newest attempt may have left this process. */
  sent = false
  /** Its error counts towards an outage. */
  unserved = false
  /** The attempt timeout doubles each time this has grown by Pool.round. */
  timeouts = 0
  /** Is added to the attempt timeout. It makes up for the doublings that a call misses while it waits for its turn. */
  patienceMs = 0
  pauses = 0
  recurring = 0
  excuses = 0
  /** The credential was renewed after a refusal, and nothing has shown since that the cluster accepts it. */
  renewedCredential = false
  /** When the wait of a call with `waitMs` is over. It begins with the first attempt. */
  waitUntil: number | undefined
  askedForTime = false
  /** Set if only timeouts have followed it. */
  keyError: errors.KeyUnavailableError | undefined
  /** The range that a node has found without a leader. `only` is that node, unless there were further refusals. */
  leaderless: { error: errors.NotLeaderError, outage: Outage, only: Node | undefined } | undefined
  /** The place that the attempt in progress holds in a window. */
  turn: Turn | undefined
  /** The budget of which the attempt in progress holds a token. */
  token: RetryBudget | undefined
  readonly began = performance.now()
  #sendBy: number | undefined

  constructor(public maybeDone: boolean, readonly ownId: boolean, readonly info = new CallInfo()) {}

  /** Returns the time after which the call no longer waits for an overloaded node. A large request keeps half of its time. */
  sendBy({ bytes }: Operation<unknown>, { deadline }: Bounds): number {
    return this.#sendBy ??= deadline - Math.min((deadline - performance.now()) / 2, bytes && bytes() > largeRequestBytes ? Infinity : sendMarginMs)
  }

  /** Returns the pause before the next attempt. */
  nextPauseMs(err: unknown): number {
    if (this.atOnce) return 0
    const maxMs = err instanceof errors.NotPrimaryError ? standbyPauseMaxMs : backoffMaxMs
    const backoffMs = Math.min(10 * 2 ** this.pauses++, maxMs), askedMs = classify(err).pauseMs ?? 0
    const urgent = this.maybeDone && isOverloaded(err) // the outcome stays unknown until an attempt gets through
    const spread = isOverloaded(err) ? 1 + Math.random() / 4 : 1 // many calls were told the same time
    return Math.max(jitter(backoffMs), urgent ? Math.min(askedMs, backoffMaxMs) : askedMs) * spread
  }

  leaveGate(outcome: Outcome): void {
    this.turn?.gate.leave(this.turn, outcome)
    this.turn = undefined
  }

  /** Gives up what the attempt holds. */
  endAttempt(outcome: Outcome): void {
    this.leaveGate(outcome)
    if (outcome !== 'shed') this.token?.refund()
    this.token = undefined
  }
}

/** Makes the calls of one credential. */
export class Caller {
  readonly #bearer: Bearer
  /** The credential that was given to `connect`, which decides what cluster the pool trusts. */
  readonly #root: Bearer
  /**
   * When a node fails, all loops of `followInbox` start again at once. They must neither crowd out other calls, nor hold up
   * the calls of the loops that are live, which take followTurns.
   */
  readonly followStarts = new Semaphore(32)
  readonly followTurns = new Semaphore(32)
  #seekAt = 0
  #sought = Math.floor(Math.random() * 1024)

  constructor(readonly pool: Pool, private readonly settings: Settings, credential: Credential, root?: Bearer) {
    this.#bearer = new Bearer(credential, settings.pinned)
    this.#root = root ?? this.#bearer
  }

  withCredential(credential: Credential): Caller {
    return new Caller(this.pool, this.settings, credential, this.#root)
  }

  get order(): WriteOrder | undefined {
    return this.settings.order
  }

  get writer(): string {
    return this.#bearer.writer
  }

  /** Returns the header for an attempt, unless that needs a wait for the credential. */
  readyAuthorization(): string | undefined {
    const header = this.#bearer.header()
    if (typeof header !== 'string') return void header.catch(() => undefined) // the write's own attempt reports a failure
    return this.settings.pinned && this.#bearer.authority !== this.pool.authority ? undefined : withGeneration(header, this.pool.primaries.of(header))
  }

  startCall(): CallStart {
    return { at: performance.now(), generation: this.pool.primaries.of(this.#bearer.lastHeader)?.generation ?? 0n }
  }

  /** Makes a unary call. A request that has an id field must have the field `requestId`, if only an empty one. */
  async call<M extends DescMethod>(method: M, init: MessageInitShape<M['input']>, options: RunOptions): Promise<MessageShape<M['output']>> {
    const request: Message & { waitMs?: number, requestId?: RequestId, append?: { requestId?: RequestId } } = create(method.input, init)
    const reads = options.harmless ?? method.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS
    const { order } = this, id = (request.append ?? request).requestId, targets = !order || reads || options.unordered ? [] : targetsOf(request)
    const ordered = order && targets.length > 0 ? new OrderedWrite(this, order, targets, method, request, id, options.signal) : undefined
    const send = (attempt: Attempt) => {
      if (request.waitMs && attempt.waitMs) request.waitMs = attempt.waitMs
      return ordered?.lead(attempt, request) ?? invoke(attempt, method, request, Boolean(options.waitMs))
    }
    const op = { ...options, write: reads ? undefined : request, id, bytes: () => reads ? 0 : toBinary(method.input, request).length, send }
    const response = await (ordered?.run(async (waited, answer) => answer ?? this.run({ ...op, ...waited })) ?? this.run(op))
    // The version of a duplicate or of a number may be old.
    const { version, duplicate, value } = response as { version?: bigint, duplicate?: boolean, value?: unknown }
    if (duplicate === false && version && value === undefined) this.pool.clock.observe(timeOf(version))
    return response
  }

  /** Makes attempts until one succeeds, one fails for good, or the time is up. */
  async run<T>(op: Operation<T>): Promise<T> {
    const extraMs = (op.extraMs ?? 0) + Math.min(op.waitMs ?? 0, 60_000)
    const bounds = { deadline: performance.now() + this.settings.timeoutMs + extraMs - (op.spentMs ?? 0), signal: op.signal }
    const p = new Progress(op.resumed ?? false, op.ownId ?? op.id?.id.length === 0, op.info)
    if (op.id && !op.resumed) op.id.generation = (op.start ?? this.startCall()).generation
    for (;;) {
      try {
        const answer = await this.#attempt(op, p, bounds, extraMs)
        p.endAttempt('answered')
        return answer
      } catch (err) {
        if (p.sent) p.info.noteSent(err instanceof errors.VipkvError ? err.callId : undefined, op.id?.id)
        const retry = this.#judge(op, p, err)
        p.endAttempt(p.sent ? outcomeOf(err) : 'failed') // only now, so that the next call at the gate avoids a bad node
        const again = retry && await this.#pause(op, p, bounds, err).catch((reason: unknown) => { throw finalError(op, p, reason) })
        if (!again) throw finalError(op, p, err)
      }
    }
  }

  /** Waits before the next attempt, and returns false if no time is left for one. */
  async #pause(op: Operation<unknown>, p: Progress, bounds: Bounds, err: unknown): Promise<boolean> {
    // An attempt with little time left would add to an overload. But one that can end the doubt about a write is worth sending.
    const shed = isOverloaded(err) && !p.maybeDone
    const until = shed || p.otherSite && !p.maybeDone ? p.sendBy(op, bounds) : bounds.deadline // or a timeout would hide the refusal
    const budget = shed && isGated(op) ? p.node?.retries : undefined
    const ofRange = p.leaderless?.outage
    const hasTurn = () => !p.unserved || p.atOnce || p.pauses === 1 || // the first retry needs none
      ofRange?.due !== false && this.pool.outage.allowsRetry() && ofRange?.allowsRetry() !== false
    for (;;) {
      const pauseMs = p.nextPauseMs(err)
      if (performance.now() + pauseMs >= until) return false
      await this.pool.sleep(pauseMs, op.signal)
      if (hasTurn() && (!budget || budget.take())) break
      if (err instanceof errors.TimeoutError) p.patienceMs += pauseMs / 2
    }
    p.token = budget
    return true
  }

  async #attempt<T>(op: Operation<T>, p: Progress, bounds: Bounds, extraMs: number): Promise<T> {
    const { pool } = this
    p.sent = p.atOnce = false
    p.node = p.connection = undefined
    const node = p.node = await this.#chooseNode(op, p, bounds), { authorization } = p
    const slowMs = Math.min(slowLoopMs(), (bounds.deadline - performance.now()) / 4) // or a starved process would only make timeouts
    const limitMs = this.settings.attemptTimeoutMs * 2 ** Math.min(Math.floor(p.timeouts / pool.round), 6) + p.patienceMs + slowMs + extraMs
    const patience = op.write ? undefined : { until: bounds.deadline, gapMs: this.settings.attemptTimeoutMs }
    if (p.failures || !isGated(op)) {
      await node.awaitSpare({ ...bounds, deadline: Math.min(bounds.deadline, performance.now() + this.settings.attemptTimeoutMs / 2) })
    }
    let attempt: Attempt | undefined
    while (!attempt) { // nothing is awaited between finding room on a connection and taking it
      p.connectedAt = performance.now()
      const connection = p.connection = node.available(), deadline = Math.min(bounds.deadline, p.connectedAt + limitMs)
      const next = { node, authorization, deadline, signal: op.signal, patience, callDeadline: bounds.deadline, alone: pool.nodes.length === 1 }
      if (!connection) await share(next, node.connect())
      else if (op.id?.id.length === 0 && !pool.clock.known && !p.askedForTime) await share(next, this.#askForTime({ ...next, connection }, p))
      else attempt = { ...next, connection }
    }
    if (op.id?.id.length === 0) op.id.id = pool.clock.newId(performance.now() - p.began)
    // An id that the call has not made may be that of an earlier call, whose age is unknown.
    if (op.id) op.id.callMs = p.ownId ? 1 + Math.min(Math.floor(performance.now() - (op.start?.at ?? p.began)), 2 ** 31) : 0
    op.signal?.throwIfAborted()
    pool.closed.throwIfAborted()
    p.sent = true
    if (op.waitMs) attempt.waitMs = Math.max(1, Math.round((p.waitUntil ??= p.connectedAt + op.waitMs) - p.connectedAt))
    attempt.info = p.info.describe(performance.now() - (op.spentMs ? op.start?.at ?? p.began : p.began), op.id?.id)
    const answer = await op.send(attempt)
    node.answered(attempt.connection)
    node.avoidUntil = 0
    pool.outage.end()
    p.leaderless?.outage.end()
    if (p.leaderless?.only && p.leaderless.only !== node) pool.move(p.leaderless.only, node) // that node may be cut off
    if (p.otherSite || p.failures && pool.primaries.of(authorization)) pool.primaries.served(authorization, node, 0n)
    this.checkPace(node, authorization)
    return answer
  }

  /** Asks a node that has just served the credential whether it is slow, in the background, unless it was asked lately. */
  checkPace(node: Node, authorization: string): void {
    if (!node.pace.takeTurn()) return
    leaveIfSlow(this.pool, node, async (asked, connection) => {
      const { slow, ranges } = await this.#probe(asked, authorization, connection)
      if (slow) this.pool.noteNodes(ranges[0]?.replicaEndpoints ?? [])
      return slow
    }).catch(() => undefined) // it asks again later
  }

  /** Sets the credential for an attempt, picks its node, and waits for a turn there. */
  async #chooseNode(op: Operation<unknown>, p: Progress, bounds: Bounds): Promise<Node> {
    const { pool } = this
    for (;;) { // during a wait, the token may have run out, or the node may have fallen silent
      op.signal?.throwIfAborted()
      pool.closed.throwIfAborted()
      const header = this.#bearer.header()
      p.header = typeof header === 'string' ? header : await share(bounds, header)
      if (this.settings.pinned && this.#bearer.authority !== pool.authority) await this.#checkAuthority(bounds)
      const primary = pool.primaries.of(p.header), node = pool.pick(p.failures, primary?.node)
      p.authorization = withGeneration(p.header, primary)
      if (!isGated(op) || p.turn?.gate === node.gate) return node
      p.leaveGate('failed')
      p.turn = node.gate.tryEnter(p.authorization)
      if (p.turn) return node
      p.turn = await node.gate.wait(p.authorization, p.sendBy(op, bounds) - performance.now(), op.signal)
    }
  }

  /** Fails unless the credential names the authority by which the pool verifies its nodes (I3). */
  async #checkAuthority(bounds: Bounds): Promise<void> {
    if (!this.#root.authority) await share(bounds, Promise.resolve(this.#root.header()))
    this.pool.authority ||= this.#root.authority
    if (this.#bearer.authority === this.pool.authority) return
    throw new errors.UnauthenticatedError('the credential is for another cluster, or names another certificate authority than ' +
      'the one with which the client was connected: call connect() for it')
  }

  /** If the node refuses to tell the time, the id has this machine's, and the refusal of a wrong id corrects that. */
  async #askForTime(attempt: Attempt, p: Progress): Promise<void> {
    const { clock } = this.pool
    clock.asking ??= invoke({ ...attempt, signal: undefined }, KV.method.locate, create(KV.method.locate.input, { limit: 1 }), false)
      .then(({ nowMs, ranges }) => {
        clock.observe(Number(nowMs))
        this.pool.noteNodes(ranges[0]?.replicaEndpoints ?? [])
      }, (err: unknown) => { if (classify(err).silent) throw err })
      .finally(() => { clock.asking = undefined })
    await clock.asking
    p.askedForTime = true
  }

  /** Takes note of an attempt's error. It returns whether another attempt may succeed. */
  #judge(op: Operation<unknown>, p: Progress, err: unknown): boolean {
    const v = classify(err), { pool } = this, timeout = err instanceof errors.TimeoutError
    if (p.sent && v.maybeDone && op.write) p.maybeDone = true
    if (!timeout) p.keyError = err instanceof errors.KeyUnavailableError ? err : undefined
    if (!p.node) return false
    if (err instanceof errors.NotLeaderError) {
      p.leaderless = { error: err, outage: pool.outageOf(err.rangeId), only: p.leaderless ? undefined : p.node }
      p.leaderless.outage.failed()
      op.onRangeWait?.()
    } else if (!v.maybeDone && !isOverloaded(err)) {
      p.leaderless = undefined
    }
    const { connection } = p, answers = performance.now() - (connection?.lastAnswer ?? -Infinity) < this.settings.attemptTimeoutMs / 6
    if (op.signal?.aborted) {
      // A caller whose signals abort before the attempt timeout must get away from a bad node too.
      if (connection && !answers && !op.waitMs && (connection.abortedMs += performance.now() - p.connectedAt) >= this.settings.attemptTimeoutMs) {
        pool.avoid(p.node)
        p.node.suspect(connection, 'silent')
      }
      return false
    }
    const otherSite = this.#triesOtherSite(p, p.node, err)
    p.unserved = p.sent && (otherSite || isUnreachable(err) || isOverloaded(err))
    if (p.unserved) pool.outage.failed()
    else if (p.sent && !v.retry) pool.outage.end()
    if (connection && otherSite && !p.atOnce) p.node.suspect(connection, 'standby') // no other endpoint has served the call either
    if (otherSite) return true
    if (err instanceof errors.ThrottledError && err.standbyBehind) this.#seekPromotion(p).catch(() => undefined)
    if (connection && isOverloaded(err)) p.node.answered(connection)
    else if (connection && isUnreachable(err) && !answers) p.node.suspect(connection, 'silent')
    if (err instanceof errors.RequestOutsideWindowError) {
      pool.clock.observe(err.nowMs)
      if (op.id && p.ownId && !p.maybeDone && !err.clientId) { // I1
        op.id.id = pool.clock.newId(err.issuedMs > err.nowMs ? performance.now() - p.began : 0)
        v.retry = true
      } else if (op.write && !err.clientId && err.issuedMs > err.nowMs && err.issuedMs - err.nowMs <= 5000) {
        v.retry = true // after a failover, timestamps can stand still for seconds
      }
    }
    const waitedMs = p.sent ? Math.min(performance.now(), p.waitUntil ?? 0) - p.connectedAt : 0
    if (waitedMs >= outlivedMs || err instanceof errors.NotLeaderError) p.renewedCredential = false
    if (err instanceof errors.UnauthenticatedError && !p.renewedCredential) {
      v.retry = p.renewedCredential = this.#bearer.refused(p.header)
    }
    // A node that answers other calls is busy rather than down, so it gets the call again, with twice the time.
    // The same holds if this process was blocked: moving a long queue to another node's gate would block it again.
    const busy = timeout && (answers || wasBlockedSince(p.connectedAt) && p.excuses++ < excusesMax)
    if (timeout) p.timeouts += busy ? pool.round + 1 : 1
    if (v.silent && !busy) pool.avoid(p.node)
    if (!busy && !v.pauseMs) (p.failures ??= new Map<Node, number>()).set(p.node, (p.failures.get(p.node) ?? 0) + 1)
    return Boolean(v.retry) && !(v.likelyToRecur && ++p.recurring >= 3)
  }

  /**
   * Asks the next endpoint for the tenant's generation, because the primary has lost its standby, which may have been promoted.
   * It sends a read, so that a silent site leaves no write in doubt.
   */
  async #seekPromotion({ node: primary, authorization }: Progress): Promise<void> {
    const { nodes } = this.pool, now = performance.now()
    if (now < this.#seekAt) return
    this.#seekAt = now + seekGapMs
    if (nodes[++this.#sought % nodes.length] === primary) this.#sought++
    const node = nodes[this.#sought % nodes.length]
    if (node && node !== primary) await this.#probe(node, authorization)
  }

  /** Sends one Locate to a node, apart from any call. */
  async #probe(node: Node, authorization: string, on?: Connection): Promise<LocateResponse> {
    const deadline = performance.now() + this.settings.attemptTimeoutMs
    const attempt = { node, authorization, deadline, signal: undefined, callDeadline: deadline, alone: false }
    if (!on && !node.available()) await share(attempt, node.connect())
    const connection = on ?? node.available()
    if (!connection) throw new errors.UnavailableError('the connection has ended')
    return invoke({ ...attempt, connection }, KV.method.locate, create(KV.method.locate.input, { limit: 1 }), false)
  }

  /** Reports whether the node's cluster does not serve the tenant, and another endpoint may. */
  #triesOtherSite(p: Progress, node: Node, err: unknown): boolean {
    const unknown = isUnknownHere(err)
    if (!unknown && !(err instanceof errors.NotPrimaryError)) return false
    const failures = p.failures ??= new Map<Node, number>(), before = failures.get(node) ?? 0
    failures.set(node, unknown ? Infinity : before + 1)
    if (!unknown && (before + 1) % recheckRefusals === 0) {
      for (const [other, n] of failures) if (n === Infinity) failures.delete(other)
    }
    p.otherSite = true
    p.atOnce = before === 0
    if (this.pool.nodes.some((other) => failures.get(other) !== Infinity)) return true
    failures.clear() // a renewed credential may be known anywhere
    return false
  }
}

function outcomeOf(err: unknown): Outcome {
  if (isOverloaded(err)) return 'shed'
  const { retry, maybeDone } = classify(err)
  return retry || maybeDone ? 'failed' : 'answered'
}

function isGated({ ungated, waitMs }: RunOptions): boolean {
  return !ungated && !waitMs
}

/** Sends a request once. */
export async function invoke<M extends DescMethod>(a: Attempt, method: M, request: Message, waits: boolean): Promise<MessageShape<M['output']>> {
  const encoded = toBinary(method.input, request)
  const { connection } = a, upload = encoded.length > largeRequestBytes ? encoded.length : 0
  const sharedMs = Math.min((connection.uploads += upload) / uploadBytesPerMs, (a.callDeadline - performance.now()) / 2)
  const uploadMs = Math.max(sharedMs, a.alone ? encoded.length / uploadBytesPerMs : 0)
  const bounds = uploadMs ? { ...a, deadline: Math.min(a.callDeadline, a.deadline + uploadMs) } : a
  try {
    return fromBinary<M['output']>(method.output, await a.node.call(connection, pathOf(method), encoded, a.authorization, bounds, waits))
  } finally {
    connection.uploads -= upload
  }
}

/** Returns the error for the caller (I2). */
function finalError(op: Operation<unknown>, p: Progress, last: unknown): unknown {
  // The last attempt may have gone to a node that is silent, or did not know of the range's trouble yet.
  const unanswered = last !== op.signal?.reason && (isUnreachable(last) || isOverloaded(last))
  const err = unanswered && p.leaderless?.outage.lasts ? p.leaderless.error : last instanceof errors.TimeoutError ? p.keyError ?? last : last
  // Only the node's answer proves anything. An error that arose here says nothing about an earlier attempt.
  const inDoubt = p.maybeDone && op.write && !(p.sent && provesNoEffect(err, op.write))
  return errors.withCallersStack(inDoubt ? ambiguous(err) : err, op.signal, p.info.sentId)
}
