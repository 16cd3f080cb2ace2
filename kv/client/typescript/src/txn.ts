import { create } from '@bufbuild/protobuf'
import * as args from './args.js'
import type { Caller, CallStart } from './caller.js'
import { type Committed, sendCommit } from './commit.js'
import * as w from './conversation-writes.js'
import { ConditionFailedError, invalid, NotNumberError, ThrottledError } from './errors.js'
import { type SendRequest, type SetMembersRequest, SetMembersRequestSchema } from './gen/vipkv/v1/conversations_pb.js'
import * as pb from './gen/vipkv/v1/kv_pb.js'
import type { Record as RecordMessage } from './gen/vipkv/v1/streams_pb.js'
import * as reads from './reads.js'
import { type NewRecord, newRecord, newRecords, streamName } from './records.js'
import { type TurnKeys, TxnTurn } from './txn-turn.js'

const runsMax = 100
/** After this many lost runs, a transaction asks for a turn. */
const turnAfterRuns = 2
/** The size of the values at which a prefetch stops. */
const prefetchBytesMax = 16 << 20
/** The most spans that a commit can check. */
const spansMax = 1000

export interface TxnResult<T> extends Committed {
  /** What the function has returned in its last run. */
  value: T
}

interface NumberChange {
  case: 'add' | 'setMax'
  value: bigint
}

/** What a transaction has done to a key. */
interface Pending {
  readonly key: Buffer
  /** The latest put, or the latest delete if there is no value. */
  readonly write?: { value?: Buffer, ttlMs?: bigint } | undefined
  /** Since then. */
  readonly numbers: readonly NumberChange[]
}

/** One run of a transaction. Its reads show one moment together with its own writes, and may run concurrently. */
export class Tx {
  readonly #caller: Caller
  readonly #signal: AbortSignal | undefined
  readonly #turn: TxnTurn
  readonly #prefetched = new Map<string, reads.Item | undefined>()
  #at = 0n
  /** The read in flight that will set #at. */
  #firstRead: Promise<unknown> | undefined
  readonly #versions = new Map<string, { key: Buffer, version: bigint }>()
  /** The part that each scan has shown, and the span that it was asked for. */
  readonly #scanned = new Map<reads.Range, reads.Range>()
  readonly #pending = new Map<string, Pending>()
  readonly #appends = new Map<string, RecordMessage[]>()
  readonly #sends: w.Guarded<SendRequest>[] = []
  readonly #memberChanges: w.Guarded<SetMembersRequest>[] = []
  #request: pb.CommitRequest | undefined
  #ended = false
  /** @internal The key that holds a registered consumer's position. */
  cursor: Buffer | undefined
  /** @internal When a consumer got the position that it saves. */
  positionFrom: CallStart | undefined

  /** @internal */
  constructor(caller: Caller, signal: AbortSignal | undefined, turn: TxnTurn) {
    this.#turn = turn
    this.#caller = caller
    this.#signal = signal
  }

  /** Returns a key's item, or undefined if it does not exist. */
  async get(key: args.Data): Promise<reads.Item | undefined> {
    return (await this.getMany([args.data(key, 'key')]))[0]
  }

  /** Returns an item or undefined for each key. */
  async getMany(keys: args.Data[]): Promise<(reads.Item | undefined)[]> {
    this.#checkOpen()
    const wanted = args.list(args.data)(keys, 'keys').map((key) => ({ key, pending: this.#pending.get(reads.idOf(key)) }))
    const found = await this.#fetch(wanted.filter((w) => !w.pending?.write).map((w) => w.key))
    return wanted.map(({ key, pending }) => overlay(found.get(reads.idOf(key)), pending))
  }

  /**
   * Yields the keys of a span in order. Only the part that the caller has seen is checked for conflicts. Keys that the
   * transaction first creates during the scan are left out, so the scan ends even if each step adds one.
   */
  async *scan(options?: reads.ScanOptions): AsyncGenerator<reads.Item, void, undefined> {
    this.#checkOpen()
    const { reverse = false, keysOnly = false, limit = Infinity, ...span } = args.fields(options, reads.scanChecks)
    const range = reads.rangeOf(span)
    if (!range || limit === 0) return
    // The span grows before each yield, because a caller may drop the iterator without closing it.
    const seen = { ...range }
    let count = 0
    for await (const [key, stored] of this.#merged(range, reverse, keysOnly, limit)) {
      if (this.#turn.held) await this.#turn.keep()
      if (reverse) seen.start = key
      else seen.end = Buffer.concat([key, Buffer.of(0)])
      this.#scanned.set(seen, range)
      const pending = this.#pending.get(reads.idOf(key))
      // The check of a span sees writes and deletions, but not that a key has expired.
      if (stored?.expiresMs !== undefined && !pending?.write) this.#versions.set(reads.idOf(key), { key, version: stored.version })
      const item = keysOnly && pending?.numbers.length ? ownItem(key, Buffer.alloc(0)) : overlay(stored, pending)
      if (!item) continue
      yield { ...item, key: Buffer.from(key), value: keysOnly ? Buffer.alloc(0) : item.value }
      if (++count === limit) return
    }
    this.#scanned.set(Object.assign(seen, range), range)
  }

  /** Sets a key to a value. */
  put(key: args.Data, value: args.Data, options?: { ttlMs?: number | undefined }): void {
    this.#write(key, { value: args.data(value, 'value'), ...args.fields(options, { ttlMs: args.lifetime }) })
  }

  /** Removes a key. It need not exist. */
  delete(key: args.Data): void {
    this.#write(key, {})
  }

  /** Scans a span, and deletes its keys. Each counts as one of the commit's 100,000 mutations. */
  async deleteRange(span: reads.Span): Promise<void> {
    const range = reads.explicitRange(args.fields(span, reads.spanChecks))
    if (range) for await (const { key } of this.scan({ ...range, keysOnly: true })) this.delete(key)
  }

  /** Adds to a number without reading it, so other changes of the key cause no conflict. */
  add(key: args.Data, by: number | bigint): void {
    this.#changeNumber(key, { case: 'add', value: args.integer(by, 'by') })
  }

  /** Raises a number to `n` without reading it. */
  setMax(key: args.Data, n: number | bigint): void {
    this.#changeNumber(key, { case: 'setMax', value: args.integer(n, 'n') })
  }

  /** Appends to a stream at the commit. The result has an entry in `appended` for each stream, in the order of their first appends. */
  append(stream: string, records: NewRecord | NewRecord[]): void {
    this.#checkOpen()
    const name = args.text(stream, 'stream'), all = this.#appends.get(name) ?? []
    for (const record of newRecords(records)) all.push(record)
    if (all.length > 0) this.#appends.set(name, all)
  }

  /**
   * Sends a member's message at the commit, which checks it like `conversations.send`, and fails as a whole with the same errors.
   * The result has an entry in `sent` for each call. A transaction can send one message to each conversation, and cannot also
   * append to it. It needs a back end's credential. Set `keepCursor` if the user may not have seen the earlier messages.
   * Conditions are as for `setMembers`: pass one if the right to send depends on a member's `data`.
   */
  send(stream: string, user: string, message: NewRecord, options?: w.SendOptions, conditions: w.MemberCondition[] = []): void {
    this.#checkOpen()
    const request = w.sendRequest(streamName(stream), args.text(user, 'user'), newRecord(message, 'message'), args.fields(options, w.sendChecks))
    this.#sends.push(w.guarded(request, w.memberConditions(conditions, 'conditions')))
  }

  /**
   * Changes members at the commit, once for each conversation. The result has an entry in `membersChanged` for each call. If the
   * transaction also sends to the conversation, the members change first, and the message takes the place of `record`.
   * If a condition is false, the function runs again. If the next run fails on it in the same way, the error is a ConditionFailedError.
   */
  setMembers(stream: string, changes: Omit<w.MemberChanges, keyof args.WriteOptions>, conditions: w.MemberCondition[] = []): void {
    this.#checkOpen()
    const request = create(SetMembersRequestSchema, { stream: streamName(stream), ...args.fields(changes, w.memberChecks, 'changes') })
    this.#memberChanges.push(w.guarded(request, w.memberConditions(conditions, 'conditions')))
  }

  /** @internal */
  end(): void {
    this.#ended = true
  }

  /** @internal Without writes it sends nothing, because all reads were made at one timestamp. */
  async commit(): Promise<Committed> {
    if (this.#pending.size + this.#appends.size + this.#sends.length + this.#memberChanges.length === 0) return { version: this.#at, duplicate: false, appended: [] }
    const pending = [...this.#pending.values()]
    const stored = await this.#fetch(pending.filter((p) => !p.write && !combine(p.numbers)).map((p) => p.key))
    this.#request = create(pb.CommitRequestSchema, {
      mutations: pending.map((p) => mutationOf(p, stored.get(reads.idOf(p.key)))),
      appends: [...this.#appends].map(([stream, records]) => ({ stream: Buffer.from(stream), records })),
      conditions: [...this.#versions.values()],
      unchanged: cover([...this.#scanned.keys()]).map((range) => ({ ...range, since: this.#at })),
      cursor: this.cursor, requestId: {}, turnOwner: this.#turn.owner, savesPosition: Boolean(this.positionFrom),
      ...w.conversationFields(this.#sends, this.#memberChanges),
    })
    return sendCommit(this.#caller, this.#request, this.#signal, false, this.positionFrom)
  }

  /** @internal Describes the condition on a member that has made the commit fail, if there is one. */
  falseCondition(err: unknown): string | undefined {
    if (!this.#request || !(err instanceof ConditionFailedError)) return undefined
    const { conditions, unchanged, memberConditions } = this.#request, c = memberConditions[err.index - conditions.length - unchanged.length]
    return c && JSON.stringify([reads.idOf(Buffer.from(c.stream)), c.user, String(c.version), String(err.actualVersion)])
  }

  /** @internal Returns what the next run should lock. */
  turnKeys(wholeScans: boolean): TurnKeys {
    return {
      reads: [...this.#versions.values()].map(({ key }) => key), writes: [...this.#pending.values()].map(({ key }) => key),
      scans: cover([...wholeScans ? this.#scanned.values() : this.#scanned.keys()]),
    }
  }

  /** @internal Reads the keys of a turn in batches, so that a function which reads them one by one blocks writers only briefly. */
  async prefetch(keys: Buffer[]): Promise<void> {
    let count = 0, bytes = 0
    const { found, at } = await reads.fetchMany(this.#caller, keys, 0n, this.#signal, async (n, items) => {
      await this.#turn.keep()
      count += n
      for (const { value } of items) bytes += value.length
      return bytes < prefetchBytesMax
    })
    this.#at = at
    for (const id of keys.slice(0, count).map(reads.idOf)) this.#prefetched.set(id, found.get(id))
  }

  #checkOpen(): void {
    if (this.#ended) throw invalid('tx', 'is used after its function has returned; is an await missing?')
  }

  #write(given: args.Data, write: Pending['write']): void {
    this.#checkOpen()
    const key = args.data(given, 'key')
    this.#pending.set(reads.idOf(key), { key, write, numbers: [] })
  }

  #changeNumber(given: args.Data, change: NumberChange): void {
    this.#checkOpen()
    const key = args.data(given, 'key'), before = this.#pending.get(reads.idOf(key))
    this.#pending.set(reads.idOf(key), { key, write: before?.write, numbers: [...before?.numbers ?? [], change] })
  }

  /** Makes a read at the transaction's timestamp. The first read chooses that, and concurrent ones wait for it. */
  async #read<T extends { at: bigint }>(read: (at: bigint) => Promise<T>): Promise<T> {
    while (this.#firstRead) await this.#firstRead
    if (this.#at !== 0n) return read(this.#at)
    const first = read(0n)
    this.#firstRead = first.then(({ at }) => { this.#at = at }, () => undefined).then(() => { this.#firstRead = undefined })
    return first
  }

  async #fetch(keys: Buffer[]): Promise<Map<string, reads.Item>> {
    if (this.#turn.held) await this.#turn.keep()
    if (keys.length === 0) return new Map()
    const unknown = keys.filter((key) => !this.#prefetched.has(reads.idOf(key)))
    const { found } = await this.#read((at) => reads.fetchMany(this.#caller, unknown, at, this.#signal, () => this.#turn.keep().then(() => true)))
    for (const key of keys) {
      const id = reads.idOf(key), known = this.#prefetched.get(id)
      if (known) found.set(id, { ...known, key: Buffer.from(key), value: Buffer.from(known.value) }) // the function may change them
      this.#versions.set(id, { key, version: found.get(id)?.version ?? 0n })
    }
    return found
  }

  /** Yields the stored keys of a range with their items, and between them those that only the transaction has. */
  async *#merged(range: reads.Range, reverse: boolean, keysOnly: boolean, limit: number): AsyncGenerator<[Buffer, reads.Item?]> {
    const direction = reverse ? -1 : 1
    const own = [...this.#pending.values()].map((p) => p.key).filter((key) => key.compare(range.start) >= 0 && reads.isBefore(key, range.end))
      .sort((a, b) => direction * b.compare(a)) // the next one is last
    const pageLimit = Math.min(limit + own.length, 1000) // each own key may hide a stored one
    let resumeToken: Uint8Array | undefined
    while (resumeToken?.length !== 0) {
      await this.#turn.keep()
      const request = { ...range, reverse, keysOnly, resumeToken, limit: pageLimit }
      const page = await this.#read((at) => this.#caller.call(pb.KV.method.scan, { ...request, at }, { signal: this.#signal }))
      for (const item of page.items.map((i) => reads.itemOf(i.key, i))) {
        for (let key = own.at(-1); key && direction * key.compare(item.key) <= 0; key = own.at(-1)) {
          own.pop()
          if (!key.equals(item.key)) yield [key]
        }
        yield [item.key, item]
      }
      resumeToken = page.resumeToken
    }
    for (const key of own.reverse()) yield [key]
  }
}

/** @internal */
export async function runTxn<T>(caller: Caller, f: (tx: Tx) => T | Promise<T>, signal: AbortSignal | undefined): Promise<TxnResult<T>> {
  const turn = new TxnTurn(caller)
  try {
    return await runUntilCommitted(caller, f, signal, turn)
  } finally {
    await turn.release()
  }
}

async function runUntilCommitted<T>(caller: Caller, f: (tx: Tx) => T | Promise<T>, signal: AbortSignal | undefined, turn: TxnTurn): Promise<TxnResult<T>> {
  let lastFalse: string | undefined
  for (let run = 1; ; run++) {
    signal?.throwIfAborted()
    const tx = new Tx(caller, signal, turn)
    if (turn.held) await tx.prefetch(turn.held.reads)
    let value: T
    try {
      value = await f(tx)
    } finally {
      tx.end()
    }
    try {
      return { ...await tx.commit(), value }
    } catch (err) {
      // After a lost answer, a failed condition arrives here only if it proves that no attempt took effect.
      if (!(err instanceof ConditionFailedError || err instanceof ThrottledError && err.locked)) throw err
      // The function may have derived a condition on a member from its reads. If it repeats a false one, no further run helps.
      const falseCondition = tx.falseCondition(err)
      if (falseCondition && falseCondition === lastFalse) throw err
      lastFalse = falseCondition
      // If a turn was not enough, the part that a scan shows may be moving, like the head of a queue.
      if (run >= turnAfterRuns && run < runsMax) await turn.take(tx.turnKeys(run > turnAfterRuns), signal)
      const refusal = turn.refusal ? `; it got no turn: ${turn.refusal}` : ''
      if (run === runsMax || turn.exhausted) {
        throw Object.assign(err, { message: `gave up on the transaction after ${run} runs: ${err.message}${refusal}` })
      }
    }
    if (!turn.held) await caller.pool.sleep(Math.random() * Math.min(2 ** run, 100), signal)
  }
}

function ownItem(key: Buffer, value: Buffer, expiresMs?: number): reads.Item {
  return { key: Buffer.from(key), value: Buffer.from(value), version: 0n, expiresMs }
}

/** Returns what the transaction sees of a key. */
function overlay(stored: reads.Item | undefined, pending: Pending | undefined): reads.Item | undefined {
  if (!pending) return stored
  const { key, write, numbers } = pending
  const item = write ? write.value && ownItem(key, write.value) : stored
  return numbers.length === 0 ? item : ownItem(key, Buffer.from(String(applyAll(numberIn(item?.value), numbers))), item?.expiresMs)
}

function fits(n: bigint): boolean {
  return BigInt.asIntN(64, n) === n
}

function numberIn(value: Buffer | undefined): bigint {
  const digits = value?.toString('latin1') ?? '0'
  if (digits.length > 20 || !/^[+-]?\d+$/.test(digits) || !fits(BigInt(digits))) throw new NotNumberError('the value of the key is not a whole number')
  return BigInt(digits)
}

function apply(n: bigint, change: NumberChange): bigint {
  return change.case === 'add' ? n + change.value : change.value > n ? change.value : n
}

function applyAll(n: bigint, changes: readonly NumberChange[]): bigint {
  for (const change of changes) {
    if (!fits(n = apply(n, change))) throw new NotNumberError('the result is too large for 64 bits')
  }
  return n
}

/** Returns one change with the effect of all, if there is one that does not depend on the stored number. */
function combine([first, ...rest]: readonly NumberChange[]): NumberChange | undefined {
  if (!first || rest.some((change) => change.case !== first.case)) return undefined
  const value = rest.reduce(apply, first.value)
  return fits(value) ? { case: first.case, value } : undefined
}

/** Returns the one mutation that a commit allows for a key. */
function mutationOf(pending: Pending, stored: reads.Item | undefined): pb.Mutation {
  const { key, write, numbers } = pending
  if (write) {
    const value = overlay(undefined, pending)?.value
    return create(pb.MutationSchema, { key, value, ttlMs: write.ttlMs, delete: !value })
  }
  let number = combine(numbers)
  if (!number) { // a put of the result would clear the time to live
    const old = numberIn(stored?.value), result = applyAll(old, numbers)
    number = result >= old ? { case: 'setMax', value: result } : { case: 'add', value: result - old }
    if (!fits(number.value)) throw new NotNumberError('the change is too large for 64 bits')
  }
  return create(pb.MutationSchema, { key, number })
}

/** Returns at most spansMax ranges that cover the given ones. */
function cover(ranges: reads.Range[]): reads.Range[] {
  const merged: reads.Range[] = []
  for (const range of ranges.sort((a, b) => a.start.compare(b.start))) {
    const last = merged.at(-1)
    if (!last || last.end.length > 0 && last.end.compare(range.start) < 0) merged.push({ ...range })
    else if (last.end.length > 0 && reads.isBefore(last.end, range.end)) last.end = range.end
  }
  // Close the gaps whose bounds have the longest common prefix, because those probably hold the fewest keys.
  const gaps = merged.slice(1).map((after, i) => ({ after, shared: after.start.findIndex((byte, at) => byte !== merged[i]?.end[at]) }))
  const closed = new Set(gaps.sort((a, b) => a.shared - b.shared).slice(spansMax - 1).map((gap) => gap.after))
  const covering: reads.Range[] = []
  for (const range of merged) {
    const last = covering.at(-1)
    if (last && closed.has(range)) last.end = range.end
    else covering.push(range)
  }
  return covering
}
