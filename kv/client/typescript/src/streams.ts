import { type Annotation, ownAnnotation } from './annotations.js'
import * as args from './args.js'
import { batchAppend } from './batch.js'
import type { Caller } from './caller.js'
import { VipkvError } from './errors.js'
import { Streams as Service } from './gen/vipkv/v1/streams_pb.js'
import { Appender } from './order-appends.js'
import * as r from './records.js'

export interface AppendOptions extends r.Expectations, args.WriteOptions {
  /** Recognise the records' client ids for this long, from 10 minutes to 7 days. Each record then needs one. */
  rememberMs?: number | undefined
}

export interface RecordsOptions extends args.CallOptions, r.EpochOptions {
  /** Only records with greater numbers. */
  after?: number | undefined
  /** Only records with smaller numbers. */
  before?: number | undefined
  /** The newest first. */
  reverse?: boolean | undefined
  /** The most records. A page has 100 by default, and at most 10,000. An iterator has no limit by default. */
  limit?: number | undefined
  /** Also return the annotations of the records, and in a page that of the stream. */
  annotations?: boolean | undefined
}

export interface RecordsPage {
  records: r.StreamRecord[]
  head: r.Head
  /** The page is full, so more records may follow. */
  more: boolean
  /** With the option `annotations`: that of the stream itself, if it has one. */
  annotation?: Annotation | undefined
}

const calling = { signal: args.signal }
const writing = { signal: args.signal, requestId: args.requestId }
/** @internal The cluster takes `before: 0` for no bound, so 0 is refused. */
export const recordsChecks = {
  after: args.natural, before: args.between(1, Number.MAX_SAFE_INTEGER), reverse: args.flag, limit: args.natural, annotations: args.flag,
  expectEpoch: args.opaque, ...calling,
}

/** The calls on streams, which are sequences of numbered records. */
export class Streams {
  readonly #caller: Caller
  readonly #appender: Appender

  /** @internal */
  constructor(caller: Caller) {
    this.#caller = caller
    this.#appender = new Appender(caller)
  }

  /**
   * Appends records, all or none, and creates the stream if needed. A client's appends to one stream keep the order
   * in which they were begun. Concurrent ones may be stored together, with the same version.
   */
  async append(stream: string, records: r.NewRecord | r.NewRecord[], options?: AppendOptions): Promise<r.Appended> {
    const { signal, requestId = {}, rememberMs, ...expected } = args.fields(options, { ...r.expectations, rememberMs: args.wide, ...writing })
    const append = { stream: r.streamName(stream), records: r.newRecords(records), requestId, ...expected }
    return r.appendedOf(rememberMs
      ? await this.#caller.call(Service.method.appendRemembered, { append, rememberMs }, { signal })
      : await this.#appender.append(append, signal))
  }

  /**
   * Appends to up to 10,000 different streams. Each append succeeds or fails by itself, and the result has its outcome as
   * Promise.allSettled would. To append to all streams or none, use `commit`.
   */
  async appendMany(appends: r.Append[], options?: args.WriteOptions): Promise<PromiseSettledResult<r.Appended>[]> {
    const { signal, requestId = {} } = args.fields(options, writing)
    return batchAppend(this.#caller, args.list(r.newAppend)(appends, 'appends'), requestId, signal)
  }

  /** Returns one page of records. */
  async read(stream: string, options?: RecordsOptions): Promise<RecordsPage> {
    const { signal, after = 0, before = 0, ...o } = args.fields(options, { ...recordsChecks, limit: args.positive })
    const page = await this.#caller.call(Service.method.read, { stream: r.streamName(stream), afterSeq: BigInt(after), beforeSeq: BigInt(before), ...o }, { signal })
    return { records: page.records.map(r.recordOf), head: r.headOf(page.head), more: page.more, ...ownAnnotation(page) }
  }

  /** Yields the records of all pages. */
  async *records(stream: string, options?: RecordsOptions): AsyncGenerator<r.StreamRecord, void, undefined> {
    const { limit = Infinity, ...o } = args.fields(options, recordsChecks), checkPage = r.pagesChecker(stream)
    for (let left = limit; left > 0;) {
      const { records, head, more } = await this.read(stream, { ...o, limit: Math.min(left, 1000) }), last = records.at(-1)?.seq
      checkPage(head)
      yield* records
      if (!more || last === undefined) return
      left -= records.length
      o[o.reverse ? 'before' : 'after'] = last
    }
  }

  /** Returns the newest n records, the oldest first. */
  async latest(stream: string, n: number, options?: args.CallOptions): Promise<r.StreamRecord[]> {
    const records = []
    for await (const record of this.records(stream, { ...args.fields(options, calling), reverse: true, limit: args.natural(n, 'n') })) records.push(record)
    return records.reverse()
  }

  /** Returns the number of the first record whose `timeMs`, or with `byAppend` its `appendedMs`, is at least this, or `head.lastSeq + 1`. */
  async seek(stream: string, timeMs: number, options?: args.CallOptions & { byAppend?: boolean | undefined }): Promise<{ seq: number, head: r.Head }> {
    const { signal, byAppend } = args.fields(options, { byAppend: args.flag, ...calling })
    const { seq, head } = await this.#caller.call(Service.method.seek, { stream: r.streamName(stream), timeMs: args.wide(timeMs, 'timeMs'), byAppend }, { signal })
    return { seq: Number(seq), head: r.headOf(head) }
  }

  /** Returns the state of a stream, which need not exist. */
  async head(stream: string, options?: args.CallOptions): Promise<r.Head> {
    return r.headOf(await this.#caller.call(Service.method.head, { stream: r.streamName(stream) }, args.fields(options, calling)))
  }

  /** Returns the states of at most 1,000 streams. */
  async heads(streams: string[], options?: args.CallOptions): Promise<r.Head[]> {
    const names = args.list(r.streamName)(streams, 'streams'), o = args.fields(options, calling)
    return names.length === 0 ? [] : (await this.#caller.call(Service.method.batchHead, { streams: names }, o)).heads.map((h) => r.headOf(h))
  }

  /** Returns the state and the newest record of at most 1,000 streams. */
  async lastRecords(streams: string[], options?: args.CallOptions): Promise<{ head: r.Head, record: r.StreamRecord | undefined }[]> {
    const o = args.fields(options, calling), results: { head: r.Head, record: r.StreamRecord | undefined }[] = []
    let pending = args.list(r.streamName)(streams, 'streams').map((name, index) => ({ name, index }))
    while (pending.length > 0) {
      const answer = await this.#caller.call(Service.method.batchLast, { streams: pending.map((p) => p.name) }, o)
      const unanswered = pending.filter(({ index }, i) => {
        const { head, record } = answer.streams[i] ?? {}
        if (head) results[index] = { head: r.headOf(head), record: record && r.recordOf(record) }
        return !head
      })
      if (unanswered.length === pending.length) throw new VipkvError('the node has answered for none of the streams')
      pending = unanswered
    }
    return results
  }

  /** Yields the streams whose names have a prefix, ordered by name. */
  async *list(options?: args.CallOptions & { prefix?: string | undefined }): AsyncGenerator<{ stream: string, head: r.Head }, void, undefined> {
    const { signal, prefix } = args.fields(options, { prefix: r.streamName, ...calling })
    for (let after: Uint8Array | undefined, more = true; more;) {
      const page = await this.#caller.call(Service.method.list, { prefix, after, limit: 1000 }, { signal })
      for (const { stream, head } of page.streams) {
        after = stream
        yield { stream: r.textOf(stream), head: r.headOf(head) }
      }
      more = page.more
    }
  }

  /** Replaces the body of a record that still has the given version, and returns the new version. */
  async replace(stream: string, record: { seq: number, version: bigint }, body: args.Data, options?: args.WriteOptions & r.EpochOptions): Promise<bigint> {
    const { signal, requestId = {}, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...writing })
    const request = { stream: r.streamName(stream), ...r.recordRef(record), body: args.data(body, 'body'), expectEpoch, requestId }
    return (await this.#caller.call(Service.method.replace, request, { signal })).version
  }

  /** Deletes the body of a record forever, and returns the new version. */
  async redact(stream: string, seq: number, options?: args.CallOptions & r.EpochOptions): Promise<bigint> {
    const { signal, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...calling })
    const request = { stream: r.streamName(stream), seq: args.wide(seq, 'seq'), expectEpoch, requestId: {} }
    return (await this.#caller.call(Service.method.redact, request, { signal })).version
  }

  /** Deletes the records before a number, and returns the first number that can be read. */
  async truncate(stream: string, beforeSeq: number, options?: args.CallOptions & r.EpochOptions): Promise<number> {
    const { signal, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...calling })
    const request = { stream: r.streamName(stream), beforeSeq: args.wide(beforeSeq, 'beforeSeq'), expectEpoch, requestId: {} }
    return Number((await this.#caller.call(Service.method.truncate, request, { signal })).floorSeq)
  }

  /** Sets how long an existing stream keeps its records: at least a minute, or 0 for forever. */
  async retain(stream: string, keepMs: number, options?: args.CallOptions): Promise<void> {
    const request = { stream: r.streamName(stream), keepMs: args.wide(keepMs, 'keepMs'), requestId: {} }
    await this.#caller.call(Service.method.retain, request, args.fields(options, calling))
  }

  /** Deletes a stream that has no members, and reports whether it existed. */
  async delete(stream: string, options?: args.WriteOptions & { expectEpoch?: Uint8Array | undefined }): Promise<boolean> {
    const { signal, requestId = {}, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...writing })
    return (await this.#caller.call(Service.method.deleteStream, { stream: r.streamName(stream), expectEpoch, requestId }, { signal })).version !== 0n
  }
}
