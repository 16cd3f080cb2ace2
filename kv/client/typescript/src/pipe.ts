// A pipe carries many small calls on one gRPC stream, at a fraction of the cost of unary calls. See pipe.proto.
import type { MessageInitShape } from '@bufbuild/protobuf'
import type { AttemptInfo } from './call-info.js'
import type { AnswerBounds, Connection, Duplex } from './connection.js'
import { ClosedError, fromStatus, TimeoutError, UnavailableError, type VipkvError, withCallId } from './errors.js'
import type { Gate } from './gate.js'
import { type Answers, type CallSchema, type CallsSchema, Pipe as Service } from './gen/vipkv/v1/pipe_pb.js'
import { isUnreachable } from './retry.js'
import { within } from './wait.js'

/** The node ends a pipe with more calls in progress. */
const callsMax = 1024
/** A larger request would delay the calls behind it. */
const requestBytesMax = 32 << 10
const batchBytes = 256 << 10
/** An open pipe keeps the process alive, so an idle one is closed. */
const idleMs = 2000

interface Call {
  id: bigint
  method: string
  request: Uint8Array
  authorization: string
  info: AttemptInfo | undefined
  deadline: number
  position: number
  sent: boolean
  parts: Uint8Array[]
  resolve(response: Uint8Array): void
  reject(err: unknown): void
}

/** The node gives a call up at its deadline. That is a timeout, also if the client has waited for longer. */
function errorOf(call: Call, status: Uint8Array): VipkvError {
  const err = fromStatus(status)
  return isUnreachable(err) && performance.now() >= call.deadline ? withCallId(new TimeoutError('no answer in time'), err.callId) : err
}

export class Pipe {
  /** The time after which another pipe may replace this one. */
  replaceAt = Infinity
  #state: 'opening' | 'open' | 'closing' | 'ended' = 'opening'
  /** In progress. A call that was sent counts until its last answer, also if nobody waits for it. */
  readonly #calls = new Map<bigint, Call>()
  #unsent: Call[] = []
  #cancelled: bigint[] = []
  #lastId = 0n
  /** How many calls the node wants in progress with a sequence; 0 until it has said that it keeps their order. */
  #sequenceCallsMax = 0
  #lastFlush = performance.now()
  readonly #stream: Duplex<MessageInitShape<typeof CallsSchema>>
  readonly #idle: NodeJS.Timeout

  /** The cluster must have accepted the credential just now, or one bad credential could keep the pipe shut for all. */
  constructor(private readonly connection: Connection, private readonly gate: Gate, authorization: string) {
    this.#stream = connection.duplex(Service.method.share, authorization, {
      opened: () => { if (this.#state === 'opening') this.#state = 'open' },
      message: (answers) => { this.#receive(answers) },
      ended: (err) => { this.#end(err) },
    })
    this.#idle = setInterval(() => {
      if (this.#calls.size === 0 && performance.now() - this.#lastFlush >= idleMs) this.#close()
    }, idleMs).unref()
  }

  accepts(request: Uint8Array): boolean {
    return this.#state === 'open' && this.#calls.size < callsMax && request.length <= requestBytesMax
  }

  /** How many calls may be added as a sequence. */
  get sequenceRoom(): number {
    return this.#sequenceCallsMax - this.#calls.size
  }

  /** A call with a position in a sequence is sent even if it is given up, or the next one would seem to follow another call. */
  call(method: string, request: Uint8Array, authorization: string, bounds: AnswerBounds, position = 0): Promise<Uint8Array> {
    const extended = () => this.connection.arrivingUntil(bounds)
    return within({ deadline: bounds.deadline, signal: bounds.signal, extended }, (resolve, reject) => {
      const { info, deadline } = bounds
      const call: Call = { id: ++this.#lastId, method, request, authorization, info, deadline, position, sent: position > 0, parts: [], resolve, reject }
      this.#schedule()
      this.#calls.set(call.id, call)
      this.#unsent.push(call)
      return () => {
        if (!call.sent) {
          this.#calls.delete(call.id)
        } else if (bounds.signal?.aborted) { // the node knows of a timeout by itself
          this.#schedule()
          this.#cancelled.push(call.id)
        }
      }
    })
  }

  #schedule(): void {
    if (this.#unsent.length + this.#cancelled.length === 0) setImmediate(() => { this.#flush() })
  }

  #flush(): void {
    const now = performance.now(), unsent = this.#unsent.filter((call) => this.#calls.has(call.id))
    let calls: MessageInitShape<typeof CallSchema>[] = this.#cancelled.filter((id) => this.#calls.has(id)).map((id) => ({ id }))
    let bytes = 0
    this.#unsent = []
    this.#cancelled = []
    const write = () => {
      this.#stream.write({ calls, gapNs: BigInt(Math.max(1, Math.round((now - this.#lastFlush) * 1e6))) })
      this.#lastFlush = now
      calls = []
      bytes = 0
    }
    for (const call of unsent) {
      const { id, method, request, authorization, position } = call
      call.sent = true
      const timeoutMs = Math.max(1, Math.ceil(call.deadline - now))
      calls.push({ id, method, request, authorization, position, timeoutMs, unsent: this.gate.takeUnsent(authorization), late: this.gate.takeLate(), ...call.info })
      if ((bytes += request.length + authorization.length) >= batchBytes) write()
    }
    if (calls.length > 0) write()
    this.#finishClosing()
  }

  #receive({ answers, closing, window, sequences }: Answers): void {
    this.#sequenceCallsMax = sequences ? Math.min(window || callsMax, callsMax) : 0
    this.gate.advise(this.connection, window)
    this.connection.received(answers.reduce((bytes, { response }) => bytes + response.length, 0))
    for (const { id, response, more, status, generation } of answers) {
      const call = this.#calls.get(id)
      if (!call) {
        this.#stream.cancel(new UnavailableError('the node has answered an unknown call'))
        return
      }
      if (more) {
        call.parts.push(response)
        continue
      }
      this.#calls.delete(id)
      if (generation) this.connection.onGeneration?.(call.authorization, generation)
      if (status.length > 0) call.reject(errorOf(call, status))
      else call.resolve(call.parts.length > 0 ? Buffer.concat([...call.parts, response]) : response)
    }
    if (closing) this.#close()
    this.#finishClosing()
  }

  #close(): void {
    if (this.#state === 'ended') return
    this.#state = 'closing'
    this.replaceAt = 0
    this.#finishClosing()
  }

  #finishClosing(): void {
    if (this.#state !== 'closing' || this.#calls.size > 0) return
    this.#state = 'ended'
    this.#stream.end()
  }

  /** The error may concern the tenant that opened the pipe, so the calls learn only its code. */
  #end(err: VipkvError): void {
    const refused = err.code === 'UNIMPLEMENTED' || err.code === 'RESOURCE_EXHAUSTED'
    this.replaceAt = Math.min(this.replaceAt, performance.now() + (refused ? 30_000 : 1000))
    this.#state = 'ended'
    clearInterval(this.#idle)
    const lost = err instanceof ClosedError ? err : new UnavailableError(`the connection ended before the answer: ${err.code}`)
    for (const call of this.#calls.values()) call.reject(lost)
    this.#calls.clear()
  }
}
