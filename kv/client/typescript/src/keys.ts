import * as args from './args.js'
import type { Caller } from './caller.js'
import { type Commit, commitRequest, type Committed, sendCommit, type Written } from './commit.js'
import { invalid } from './errors.js'
import { KV } from './gen/vipkv/v1/kv_pb.js'
import { explicitRange, fetchMany, idOf, type Item, itemOf, rangeOf, scanChecks, type ScanOptions, type Span, spanChecks } from './reads.js'
import { runTxn, type Tx, type TxnResult } from './txn.js'

export interface ReadOptions extends args.CallOptions {
  /** Read the past: a timestamp from `begin`, or the version of a write. Default: now. */
  at?: bigint | undefined
}

export interface DeleteOptions extends args.WriteOptions {
  /** Only if the key has this version. Otherwise the call fails with ConditionFailedError. */
  ifVersion?: bigint | undefined
}

export interface PutOptions extends DeleteOptions {
  /** Only if the key does not exist. */
  ifAbsent?: boolean | undefined
  /** The time to live. Default: forever. */
  ttlMs?: number | undefined
}

export interface AddOptions extends args.WriteOptions {
  /** The time to live for a key that has none, so that a counter starts again this long after its first `add`. */
  ttlMs?: number | undefined
  /** Also replace the time to live that the key has. */
  renewTtl?: boolean | undefined
}

export interface Counted extends Written {
  /** The number after the change. */
  value: bigint
}

const reading = { signal: args.signal, at: args.version }
const writing = { signal: args.signal, requestId: args.requestId }

/** `{ ifVersion: item?.version }` for a missing key must not become a write without a condition. */
function checkCondition(options: PutOptions | undefined): void {
  if (options && 'ifVersion' in options && options.ifVersion === undefined && !options.ifAbsent) {
    throw invalid('ifVersion', 'is undefined; leave it out to write in any case, or use ifAbsent if the key must be missing')
  }
}

/** The calls on keys. */
export class Keys {
  /** @internal */
  protected readonly caller: Caller

  /** @internal */
  constructor(caller: Caller) {
    this.caller = caller
  }

  /** Returns a key's item, or undefined if it does not exist. */
  async get(key: args.Data, options?: ReadOptions): Promise<Item | undefined> {
    const { signal, at } = args.fields(options, reading), request = { key: args.data(key, 'key'), at }
    const got = await this.caller.call(KV.method.get, request, { signal })
    return got.found ? itemOf(request.key, got) : undefined
  }

  /** Reads any number of keys at one moment, and returns an item or undefined for each. */
  async getMany(keys: args.Data[], options?: ReadOptions): Promise<(Item | undefined)[]> {
    const { signal, at = 0n } = args.fields(options, reading), wanted = args.list(args.data)(keys, 'keys')
    const { found } = await fetchMany(this.caller, wanted, at, signal)
    return wanted.map((key) => found.get(idOf(key)))
  }

  /** Yields the keys of a span in order, as they were at one moment. */
  async *scan(options?: ScanOptions & ReadOptions): AsyncGenerator<Item, void, undefined> {
    const { signal, at, reverse, keysOnly, limit = Infinity, ...span } = args.fields(options, { ...scanChecks, ...reading })
    const range = rangeOf(span)
    let resumeToken: Uint8Array | undefined
    for (let left = limit; range && left > 0 && resumeToken?.length !== 0;) {
      const page = await this.caller.call(KV.method.scan, { ...range, at, reverse, keysOnly, resumeToken, limit: Math.min(left, 1000) }, { signal })
      for (const item of page.items) yield itemOf(item.key, item)
      left -= page.items.length
      resumeToken = page.resumeToken
    }
  }

  /** Sets a key to a value. */
  async put(key: args.Data, value: args.Data, options?: PutOptions): Promise<Written> {
    const { signal, requestId = {}, ...o } = args.fields(options, { ifVersion: args.version, ifAbsent: args.flag, ttlMs: args.lifetime, ...writing })
    checkCondition(options)
    const { version, duplicate } = await this.caller.call(KV.method.put,
      { key: args.data(key, 'key'), value: args.data(value, 'value'), requestId, ...o }, { signal })
    return { version, duplicate }
  }

  /** Removes a key. It need not exist, unless `ifVersion` is given. */
  async delete(key: args.Data, options?: DeleteOptions): Promise<Written> {
    const { signal, requestId = {}, ifVersion } = args.fields(options, { ifVersion: args.version, ...writing })
    checkCondition(options)
    const { version, duplicate } = await this.caller.call(KV.method.delete, { key: args.data(key, 'key'), ifVersion, requestId }, { signal })
    return { version, duplicate }
  }

  /**
   * Deletes the keys of a span that were written before the call, or up to `at`, and returns their number. It works in
   * steps of 10,000 keys, so some may be gone after an error. The number is too low if a step was retried.
   */
  async deleteRange(options: Span & ReadOptions): Promise<number> {
    const { signal, at: given, ...span } = args.fields(options, { ...spanChecks, ...reading }), range = explicitRange(span)
    if (!range) return 0
    const at = given ?? await this.begin({ signal })
    let start: Uint8Array = range.start, deleted = 0
    do {
      const step = await this.caller.call(KV.method.deleteRange, { start, end: range.end, at }, { signal })
      deleted += Number(step.deleted)
      start = step.resumeKey
    } while (start.length > 0)
    return deleted
  }

  /** Adds to a value that is a whole number in decimal digits. A missing key counts as 0. */
  async add(key: args.Data, by: number | bigint, options?: AddOptions): Promise<Counted> {
    const { signal, requestId = {}, ttlMs, renewTtl } = args.fields(options, { ttlMs: args.lifetime, renewTtl: args.flag, ...writing })
    if (renewTtl && !ttlMs) throw invalid('renewTtl', 'needs ttlMs')
    const request = { key: args.data(key, 'key'), by: args.integer(by, 'by'), requestId }
    const { value, version, duplicate } = ttlMs
      ? await this.caller.call(KV.method.addExpiring, { ...request, ttlMs, renew: renewTtl }, { signal })
      : await this.caller.call(KV.method.add, request, { signal })
    return { value, version, duplicate }
  }

  /** Raises a number to `n`, if it is smaller. */
  async setMax(key: args.Data, n: number | bigint, options?: args.WriteOptions): Promise<Counted> {
    const { signal, requestId = {} } = args.fields(options, writing)
    const { value, version, duplicate } = await this.caller.call(KV.method.setMax,
      { key: args.data(key, 'key'), value: args.integer(n, 'n'), requestId }, { signal })
    return { value, version, duplicate }
  }

  /** Returns a timestamp after all acknowledged writes. Reads at it see the same snapshot. */
  async begin(options?: args.CallOptions): Promise<bigint> {
    return (await this.caller.call(KV.method.begin, {}, args.fields(options, { signal: args.signal }))).at
  }

  /** Makes all changes or none. If the outcome is unknown, the error is an UnresolvedError. */
  async commit(commit: Commit, options?: args.WriteOptions): Promise<Committed> {
    const { signal, requestId = {} } = args.fields(options, writing)
    return sendCommit(this.caller, commitRequest(commit, requestId), signal, false, undefined, true)
  }

  /**
   * Runs `f` as a serializable transaction, and commits its writes when it returns. If somebody has changed what `f` has
   * read, `f` runs again, up to 100 times, so it should have no effects except through `tx`. If it throws, nothing is
   * written. If the outcome is unknown, the error is an UnresolvedError, and `f` does not run again.
   */
  async txn<T>(f: (tx: Tx) => T | Promise<T>, options?: args.CallOptions): Promise<TxnResult<T>> {
    args.callable(f, 'f')
    return runTxn(this.caller, f, args.fields(options, { signal: args.signal }).signal)
  }

  /**
   * Returns a request id with the cluster's time. The client makes one for each write by itself. To repeat a write after
   * a restart of your process, store an id with the write before the first attempt. It is valid for 10 minutes.
   */
  async newRequestId(options?: args.CallOptions): Promise<Buffer> {
    const { clock } = this.caller.pool, o = args.fields(options, { signal: args.signal })
    if (!clock.known) clock.observe(Number((await this.caller.call(KV.method.locate, { limit: 1 }, o)).nowMs))
    return clock.newId()
  }
}
