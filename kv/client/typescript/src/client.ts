import { readFileSync } from 'node:fs'
import { create } from '@bufbuild/protobuf'
import * as args from './args.js'
import { Caller } from './caller.js'
import * as c from './changes.js'
import { RecordConsumer } from './consume-records.js'
import { ChangeConsumer, type ConsumeOptions } from './consume.js'
import { Conversations } from './conversations.js'
import type { Credential } from './credential.js'
import { invalid, type VipkvError } from './errors.js'
import { WatchStartSchema } from './gen/vipkv/v1/watch_pb.js'
import { Keys } from './keys.js'
import { WriteOrder } from './order.js'
import { Pool } from './pool.js'
import type { StreamRecord } from './records.js'
import { Streams } from './streams.js'
import type { Tx } from './txn.js'
import { follow } from './watch.js'

export interface ConnectOptions {
  /** host:port of nodes, as an array or with commas. The client uses only these. Default: VIPKV_ENDPOINTS. */
  endpoints?: string | string[] | undefined
  /** It also identifies the cluster, so TLS needs no configuration. Default: VIPKV_CREDENTIAL, which may be @FILE. */
  credential?: Credential | undefined
  /** Certificates in PEM form to trust instead of the cluster's authority, for a proxy that terminates TLS. */
  ca?: args.Data | undefined
  /** No TLS, for nodes on this machine that were started with --plaintext. Default: VIPKV_PLAINTEXT. */
  plaintext?: boolean | undefined
  /** Bounds a call with all its retries. A write that waits for earlier ones counts it from their last answer. Default: 10 s. */
  timeoutMs?: number | undefined
  /**
   * Writes to one key, to one stream, or of one sender in a conversation take effect in the order in which they were begun.
   * With false, they are sent side by side, which is faster for a very busy target. Default: true.
   */
  ordered?: boolean | undefined
  /** How long a node may stay silent before the call tries another connection. It grows with further timeouts. Default: 1 s. */
  attemptTimeoutMs?: number | undefined
  /**
   * Gets the error when a watch, a `followInbox` or a consumer has tried in vain to reconnect for `timeoutMs`. These keep trying.
   * It is called at most once in 10 s for all of them, for as long as that lasts. Default: process.emitWarning.
   */
  onStall?: ((err: VipkvError) => void) | undefined
}

/** Returns a client. It connects with its first call, so a cluster that is down fails that call and not this one. */
export function connect(options?: ConnectOptions): Client {
  const { env } = process, duration = args.between(1, 86_400_000)
  const o = args.fields(options, {
    endpoints: (value, name) => typeof value === 'string' ? value.split(',') : args.list(args.text)(value, name),
    credential: (value, name) => typeof value === 'function' ? value as Credential : args.text(value, name),
    ca: args.data, plaintext: args.flag, timeoutMs: duration, attemptTimeoutMs: duration, onStall: args.callable, ordered: args.flag,
  })
  const endpoints = (o.endpoints ?? env.VIPKV_ENDPOINTS?.split(',') ?? []).map((endpoint) => endpoint.trim()).filter(Boolean)
  const plaintext = o.plaintext ?? /^(1|t|true)$/i.test(env.VIPKV_PLAINTEXT ?? '')
  const credential = o.credential ?? credentialIn(env.VIPKV_CREDENTIAL?.trim())
  if (!credential) throw invalid('credential', 'none given: pass it, or set VIPKV_CREDENTIAL')
  if (o.ca && (plaintext || !o.ca.includes('-----BEGIN CERTIFICATE-----'))) throw invalid('ca', 'must be certificates in PEM form, and needs TLS')
  const timeoutMs = o.timeoutMs ?? 10_000, order = o.ordered === false ? undefined : new WriteOrder(timeoutMs)
  const settings = { timeoutMs, order, attemptTimeoutMs: o.attemptTimeoutMs ?? 1000, pinned: !plaintext && !o.ca }
  return new Client(new Caller(new Pool(endpoints, plaintext, o.ca, o.onStall), settings, credential), true)
}

/** Reads the variable as the command line does. */
function credentialIn(variable: string | undefined): string | undefined {
  try {
    return variable?.startsWith('@') ? readFileSync(variable.slice(1), 'utf8') : variable
  } catch (err) {
    throw invalid('VIPKV_CREDENTIAL', (err as Error).message)
  }
}

/**
 * Talks to a cluster as one tenant. It retries each call on other nodes, and each write takes effect at most once. A write
 * whose outcome stays unknown fails with an AmbiguousError.
 */
export class Client extends Keys {
  readonly streams: Streams
  readonly conversations: Conversations
  readonly #ownsConnections: boolean

  /** @internal */
  constructor(caller: Caller, ownsConnections: boolean) {
    super(caller)
    this.streams = new Streams(caller)
    this.conversations = new Conversations(caller)
    this.#ownsConnections = ownsConnections
  }

  /** Returns a client for another credential of the same cluster. It shares the connections, so it is cheap and needs no close. */
  withCredential(credential: Credential): Client {
    return new Client(this.caller.withCredential(credential), false)
  }

  /** Includes the changes of annotations. */
  changes(target: c.AnnotatedTarget, options?: c.ChangesOptions): Promise<c.WithAnnotations<c.ChangesPage>>
  /** Returns one batch of changes. Calls that pass on its token return each change exactly once. */
  changes(target: c.Target, options?: c.ChangesOptions): Promise<c.ChangesPage>
  async changes(target: c.Target, options?: c.ChangesOptions): Promise<c.WithAnnotations<c.ChangesPage>> {
    return c.readChanges(this.caller, c.targetOf(target), options)
  }

  /** Includes the changes of annotations. */
  watch(target: c.AnnotatedTarget, options?: c.WatchOptions): AsyncGenerator<c.WithAnnotations<c.Batch>, void, undefined>
  /**
   * Yields changes as they are committed. The first batch is empty, and says that the watch has begun. From then on it
   * reconnects by itself, until the loop is left or the signal aborts. After a reconnect, a watch on several ranges may
   * repeat changes above the last `resolved`. It never skips one, but fails with a GapError.
   */
  watch(target: c.Target, options?: c.WatchOptions): AsyncGenerator<c.Batch, void, undefined>
  async *watch(target: c.Target, options?: c.WatchOptions): AsyncGenerator<c.WithAnnotations<c.Batch>, void, undefined> {
    const { signal, ...o } = args.fields(options, c.watchChecks)
    for await (const { changes, token, resolved } of follow(this.caller, create(WatchStartSchema, { target: c.targetOf(target), ...o }), signal)) {
      yield { changes: changes.map(c.changeOf), token: Buffer.from(token), resolved }
    }
  }

  /** Includes the changes of annotations. */
  consume(target: c.AnnotatedTarget, options: ConsumeOptions, f: (tx: Tx, changes: c.AnyChange[]) => unknown): Promise<never>
  /**
   * Calls `f` with the changes of a target, and commits what it writes to `tx` together with the new position. So each
   * change has exactly one effect in the store, even if the consumer crashes or several run with one cursor. `f` may run
   * more than once for a change. The call ends only with an error: that of `f` (but see `onFailure`), the signal's reason,
   * or a GapError.
   */
  consume(target: c.Target, options: ConsumeOptions, f: (tx: Tx, changes: c.Change[]) => unknown): Promise<never>
  async consume(target: c.Target, options: ConsumeOptions, f: (tx: Tx, changes: never[]) => unknown): Promise<never> {
    return new ChangeConsumer(this.caller, c.targetOf(target), options, f as (tx: Tx, changes: c.AnyChange[]) => unknown, false).run()
  }

  /**
   * Like `consume`, for the records of one stream without their later edits. It may be stopped for as long as the stream
   * keeps its records; otherwise it fails with a BelowFloorError.
   */
  async consumeRecords(stream: string, options: ConsumeOptions, f: (tx: Tx, records: StreamRecord[]) => unknown): Promise<never> {
    return new RecordConsumer(this.caller, c.targetOf({ stream: args.text(stream, 'stream') }), options, f, true).run()
  }

  /** Closes the connections, so that the process can end. Calls in progress fail. On a client from `withCredential` it does nothing. */
  close(): void {
    if (this.#ownsConnections) this.caller.pool.close()
  }
}
