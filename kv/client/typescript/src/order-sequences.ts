// With one request in flight, a target would take only one write for each round trip. So the first attempt of a write takes the
// waiting writes behind it along, as a sequence on a pipe, whose order the node keeps (see Call.position in pipe.proto). Each of
// these followers has its own request id and answer. If that is not final, it makes its own attempts when it has its turn.
import { type DescMethod, fromBinary, type Message, type MessageShape, toBinary } from '@bufbuild/protobuf'
import { CallInfo } from './call-info.js'
import type { Attempt, Caller, CallStart, RunOptions } from './caller.js'
import { pathOf } from './connection.js'
import * as errors from './errors.js'
import type { RequestId } from './gen/vipkv/v1/request_pb.js'
import type { Target } from './order-targets.js'
import type { Follower, Place, WriteOrder } from './order.js'
import type { Pipe } from './pipe.js'
import { ambiguous, classify } from './retry.js'

/** The reason of the ThrottledError for a call that the node has not carried out, because of those before it. */
const skipped = 'skipped in its sequence'
const sequenceBytesMax = 1 << 20

/** The calls that one attempt has put on a pipe. */
export interface Sequence {
  pipe: Pipe
  deadline: number
  length: number
  bytes: number
  /** A follower has failed. */
  broken: boolean
}

/** A write that has a place in the order. Nothing may be awaited between the application's call and the constructor. */
export class OrderedWrite<M extends DescMethod> implements Follower {
  /** An attempt as a follower may have been executed. */
  maybeDone = false
  readonly #place: Place
  readonly #start: CallStart
  readonly #ownId: boolean
  readonly #info = new CallInfo()
  /** Ends with the newest attempt as a follower, and never rejects. */
  #following: Promise<void> | undefined
  #pending = false
  #response: Uint8Array | undefined
  #refusal: unknown
  #mayLead = true

  constructor(
    private readonly caller: Caller, private readonly order: WriteOrder, targets: Target[], private readonly method: M,
    readonly request: Message, private readonly id: RequestId | undefined, private readonly signal: AbortSignal | undefined,
  ) {
    this.#start = caller.startCall()
    this.#ownId = id?.id.length === 0
    this.#place = order.enter(caller.writer, targets)
    this.#place.follower = this
  }

  get sent(): boolean {
    return this.#following !== undefined
  }

  /** Calls `finish` when the write has its turn, with the options for its own attempts, and any response that it has got as a follower. */
  async run<T>(finish: (waited: RunOptions, response: MessageShape<M['output']> | undefined) => Promise<T>): Promise<T> {
    const finishAfter = (spentMs: number) => {
      if (this.#refusal) throw errors.withCallersStack(this.#refusal, this.signal, this.#info.sentId)
      return finish({ start: this.#start, spentMs, resumed: this.maybeDone, ownId: this.#ownId, info: this.#info },
        this.#response && fromBinary<M['output']>(this.method.output, this.#response))
    }
    const turn = { came: false }
    try {
      return await this.order.run(this.#place, this.signal, async (spentMs) => {
        turn.came = true
        if (!this.#pending) return finishAfter(spentMs)
        const began = performance.now()
        await this.#following
        return finishAfter(spentMs + performance.now() - began)
      })
    } catch (err) {
      if (turn.came || !this.sent) throw err
      await this.#following
      if (this.#response ?? this.#refusal) return finishAfter(this.order.timeoutMs) // it has lost its place, so it gets no attempt
      throw this.maybeDone ? errors.withCallersStack(ambiguous(err), this.signal, this.#info.sentId) : err
    }
  }

  /** Sends an attempt with the writes behind it, or returns undefined. A retry takes none along, since it would leave more in doubt. */
  lead(attempt: Attempt, request: Message): Promise<MessageShape<M['output']>> | undefined {
    const pipe = attempt.node.pipeOf(attempt.connection), mayLead = this.#mayLead
    this.#mayLead = false
    if (!mayLead || !pipe || pipe.sequenceRoom < 2 || !this.#place.followed) return undefined
    const encoded = toBinary(this.method.input, request)
    if (!pipe.accepts(encoded)) return undefined
    const answer = pipe.call(pathOf(this.method), encoded, attempt.authorization, attempt, 1)
    const sequence = { pipe, deadline: attempt.deadline, length: 1, bytes: encoded.length, broken: false }
    this.order.takeFollowers(this.#place, (follower) => follower.follow(sequence))
    return answer.then((response) => fromBinary<M['output']>(this.method.output, response))
  }

  follow(sequence: Sequence): boolean {
    const { id, signal, caller } = this, { pipe } = sequence, ageMs = performance.now() - this.#start.at
    if (this.#pending || this.#response || this.#refusal || signal?.aborted || pipe.sequenceRoom < 1 || sequence.bytes >= sequenceBytesMax) return false
    const authorization = caller.readyAuthorization()
    if (!authorization || id?.id.length === 0 && !caller.pool.clock.known) return false
    if (!pipe.accepts(toBinary(this.method.input, this.request))) return false
    if (id) {
      if (id.id.length === 0) id.id = caller.pool.clock.newId()
      id.generation = this.#start.generation
      id.callMs = this.#ownId ? 1 + Math.min(Math.floor(ageMs), 2 ** 31) : 0
    }
    const encoded = toBinary(this.method.input, this.request)
    const bounds = { deadline: sequence.deadline, signal, patience: undefined, info: this.#info.describe(ageMs, id?.id) }
    sequence.bytes += encoded.length
    this.#pending = true
    this.#following = pipe.call(pathOf(this.method), encoded, authorization, bounds, ++sequence.length).then((response) => {
      [this.#pending, this.#response] = [false, response]
      this.#place.lengthenSequences()
    }, (err: unknown) => {
      this.#pending = false
      this.#noteFailure(err)
      if (!sequence.broken) this.#place.shortenSequences(sequence.length)
      sequence.broken = true
    })
    return true
  }

  #noteFailure(err: unknown): void {
    if (err instanceof errors.ThrottledError && err.reason === skipped) return
    const { retry, maybeDone = false } = classify(err)
    this.#info.noteSent(err instanceof errors.VipkvError ? err.callId : undefined, this.id?.id)
    this.maybeDone ||= maybeDone
    // The retry loop may mend these two, with another credential, site or request id.
    const mendable = err instanceof errors.UnauthenticatedError || err instanceof errors.RequestOutsideWindowError
    if (!retry && !this.maybeDone && !mendable) this.#refusal = err
  }
}
