import { isIP } from 'node:net'
import { checkServerIdentity } from 'node:tls'
import { create, type DescMethod, fromBinary, type MessageInitShape, type MessageShape, toBinary } from '@bufbuild/protobuf'
import * as grpc from '@grpc/grpc-js'
import type { AttemptInfo } from './call-info.js'
import { OneSocketClient } from './dial.js'
import { fromCode, fromStatus, UnavailableError, UntrustedServerError, type VipkvError } from './errors.js'
import { generationHeader } from './sites.js'
import type { Address } from './trust.js'
import { type Bounds, within } from './wait.js'

/** A node serves 1,024 calls on a connection. Further ones would wait without an error. */
const callsMax = 1000
/** A message of this size may have held up the answers behind it. */
const bulkBytes = 16 << 10

const channelOptions: grpc.ChannelOptions = {
  'grpc.max_receive_message_length': 32 << 20,
  'grpc.max_send_message_length': -1, // the node's TooLarge proves that a write had no effect, and gRPC's error does not
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 10_000,
  'grpc.enable_retries': 0,
  'grpc.enable_channelz': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
  'grpc-node.flow_control_window': 4 << 20,
}

/** When to stop waiting for the answer to a request. */
export interface AnswerBounds extends Bounds {
  /** If set, the wait goes on past the deadline while answers arrive, with no gap longer than `gapMs`. */
  patience?: { until: number, gapMs: number } | undefined
  /** Is sent with the request, like the deadline. */
  info?: AttemptInfo | undefined
}

/** The client's end of a streaming call. */
export interface Duplex<T> {
  write(message: T): void
  /** Closes the client's side. */
  end(): void
  cancel(err: VipkvError): void
}

export interface DuplexEvents<T> {
  /** The generation is 0n unless the tenant is paired. */
  opened?(generation: bigint): void
  message(message: T): void
  /** Called once, and last. */
  ended(err: VipkvError): void
}

/**
 * One established connection to a node. It is not used again after it has broken, so a request that found no
 * connection has certainly not been sent.
 */
export class Connection {
  lastAnswer = -Infinity
  /** How long the calls that were aborted since the last answer had waited, together. */
  abortedMs = 0
  /** The bytes of the large requests in progress. */
  uploads = 0
  /** Gets the generation in each answer for a paired tenant. */
  onGeneration: ((authorization: string, generation: bigint) => void) | undefined
  /** A function for each call of Subscribe, which makes its watches start again elsewhere. */
  readonly watchMovers = new Set<() => void>()
  #lastBulk = -Infinity
  #retired = false
  readonly #client: grpc.Client
  /** A function for each call in progress, which ends it. */
  readonly #calls = new Set<(err: VipkvError) => void>()

  private constructor(client: grpc.Client, readonly ip: string) {
    this.#client = client
  }

  /** Connects with TLS, or without it if there are no roots. */
  static async open(address: Address, ip: string, roots: Buffer | undefined, bounds: Bounds): Promise<Connection> {
    let refusal: Error | undefined
    const credentials = !roots ? grpc.credentials.createInsecure()
      : grpc.credentials.createSsl(roots, null, null, { checkServerIdentity: (_, c) => refusal = checkServerIdentity(address.host, c) })
    // Node.js refuses to send an IP address as the server's name.
    const name = roots ? { 'grpc.ssl_target_name_override': isIP(address.host) ? 'vipkv' : address.host } : {}
    const target = `dns:${isIP(ip) === 6 ? `[${ip}]` : ip}:${address.port}`
    const client = new OneSocketClient(target, credentials, { ...channelOptions, ...name, 'grpc.default_authority': address.name })
    const channel = client.getChannel()
    try {
      return await within(bounds, (resolve, reject) => {
        const check = () => {
          const state = channel.getConnectivityState(true)
          if (state === grpc.connectivityState.READY) {
            resolve(new Connection(client, ip))
          } else if (state === grpc.connectivityState.IDLE || state === grpc.connectivityState.CONNECTING) {
            channel.watchConnectivityState(state, Infinity, check)
          } else {
            reject(refusal ? new UntrustedServerError(`${address.name}: ${refusal.message}: start the node with --names ${address.host}`)
              : new UnavailableError(`cannot connect to ${address.name}`))
          }
        }
        check()
        return undefined
      })
    } catch (err) {
      client.close()
      throw err
    }
  }

  /** It is broken or retired, and takes no more calls. */
  get spent(): boolean {
    return this.#retired || this.#client.getChannel().getConnectivityState(false) !== grpc.connectivityState.READY
  }

  get full(): boolean {
    return this.#calls.size >= callsMax
  }

  get idle(): boolean {
    return this.#calls.size === 0
  }

  /** Makes further calls use another connection. Calls in progress go on. */
  retire(): void {
    this.#retired = true
    this.#closeIfDrained()
  }

  #closeIfDrained(): void {
    if (this.#retired && this.idle) this.#client.close()
  }

  /** Takes note of a message with answers. */
  received(bytes: number): void {
    if (bytes >= bulkBytes) this.#lastBulk = performance.now()
  }

  /** Returns until when an answer may be on its way behind those that have arrived. */
  arrivingUntil({ patience }: AnswerBounds): number {
    return patience ? Math.min(patience.until, this.#lastBulk + patience.gapMs) : 0
  }

  unary(path: string, request: Uint8Array, authorization: string, bounds: AnswerBounds): Promise<Uint8Array> {
    // A node sends the headers together with the answer. gRPC reports no progress between them and the answer's end.
    let begun = false
    const latest = bounds.patience?.until ?? bounds.deadline, extended = () => begun ? latest : this.arrivingUntil(bounds)
    return within({ deadline: bounds.deadline, signal: bounds.signal, extended }, (resolve, reject) => {
      const deadline = Date.now() + latest - performance.now()
      const call = this.#client.makeUnaryRequest(path, asBuffer, (answer) => answer, request, headers(authorization, bounds.info), { deadline }, (err, answer) => {
        this.#calls.delete(end)
        this.#closeIfDrained()
        this.received(answer?.length ?? 0)
        if (err) reject(errorOf(err))
        else resolve(answer ?? Buffer.alloc(0))
      })
      call.on('metadata', (metadata: grpc.Metadata) => {
        begun = true
        this.#noteGeneration(authorization, metadata)
      })
      const end = (err: VipkvError) => {
        reject(err)
        call.cancel()
      }
      this.#calls.add(end)
      return () => { call.cancel() }
    })
  }

  duplex<M extends DescMethod>(method: M, authorization: string, events: DuplexEvents<MessageShape<M['output']>>): Duplex<MessageInitShape<M['input']>> {
    const call = this.#client.makeBidiStreamRequest(pathOf(method),
      (message: MessageInitShape<M['input']>) => asBuffer(toBinary(method.input, create(method.input, message))),
      (bytes) => fromBinary<M['output']>(method.output, bytes), headers(authorization))
    const cancel = (err: VipkvError) => {
      if (!this.#calls.delete(cancel)) return
      call.cancel()
      events.ended(err)
      this.#closeIfDrained()
    }
    this.#calls.add(cancel)
    call.on('metadata', (metadata: grpc.Metadata) => { if (this.#calls.has(cancel)) events.opened?.(this.#noteGeneration(authorization, metadata)) })
    call.on('data', (message: MessageShape<M['output']>) => { if (this.#calls.has(cancel)) events.message(message) })
    call.on('error', (err: grpc.ServiceError) => { cancel(errorOf(err)) })
    call.on('end', () => { cancel(new UnavailableError('the node has ended the call')) })
    return { write: (message) => { call.write(message) }, end: () => { call.end() }, cancel }
  }

  #noteGeneration(authorization: string, metadata: grpc.Metadata): bigint {
    const [digits] = metadata.get(generationHeader), generation = typeof digits === 'string' && /^\d+$/.test(digits) ? BigInt(digits) : 0n
    if (generation) this.onGeneration?.(authorization, generation)
    return generation
  }

  /** Ends the calls in progress with an error. */
  close(err: VipkvError): void {
    for (const end of this.#calls) end(err)
    this.#client.close()
  }
}

export function pathOf(method: DescMethod): string {
  return `/${method.parent.typeName}/${method.name}`
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}

function headers(authorization: string, info?: AttemptInfo): grpc.Metadata {
  const metadata = new grpc.Metadata()
  metadata.set('authorization', authorization)
  if (info?.attempt) metadata.set('vipkv-call', info.attempt)
  if (info?.traceparent) metadata.set('traceparent', info.traceparent)
  return metadata
}

function errorOf(err: grpc.ServiceError): VipkvError {
  const [status] = (err.metadata as grpc.Metadata | undefined)?.get('grpc-status-details-bin') ?? []
  return status instanceof Buffer ? fromStatus(status) : fromCode(err.code, err.details)
}
