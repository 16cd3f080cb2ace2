import { Consumer, isGap, pollMs, StartOver } from './consume.js'
import { BelowFloorError, GapError, invalid } from './errors.js'
import { timeOf } from './pool.js'
import { type Head, type StreamRecord, textOf } from './records.js'
import { type RecordsPage, Streams } from './streams.js'

/** From this age on, a batch may have outlasted the replacement of its tenant. */
const recheckMs = 250
/** The length of the first part of an epoch, which a promotion or a recovery keeps. */
const streamBytes = 8

function positionAt(seq: number, head: Head): Buffer {
  return Buffer.from(`${seq}/${head.epoch.toString('hex')}`)
}

function positionBeforeStream(token: Buffer): Buffer {
  return Buffer.from(`0/@${token.toString('hex')}`)
}

/** Its cursor holds "SEQ/EPOCH", or "0/@TOKEN" with a token from a time at which the stream did not exist. */
export class RecordConsumer extends Consumer<StreamRecord> {
  readonly #streams = new Streams(this.caller)
  readonly #stream = textOf(this.target.kind.value as Uint8Array)
  readonly #calling = { signal: this.o.signal }
  /** From before the last read. */
  #token: Buffer | undefined
  /** The position has been found in the stream since the cursor was loaded. */
  #verified = false

  protected override async load(): Promise<void> {
    await super.load()
    this.#verified = false
  }

  protected async step(): Promise<void> {
    const readAt = performance.now()
    let page
    try {
      page = await this.#read()
    } catch (err) {
      if (!isGap(err) || !this.mayResync()) throw err
      return this.#resync(err)
    }
    const { records, head, restored } = page, last = records.at(-1), isNew = this.version === 0n
    if (isNew && last) await this.register() // the registration may be old, if the stream was empty
    if (isNew && !this.o.initialState && head.exists) return this.commit(positionAt(head.lastSeq, head))
    if (isNew && !this.o.initialState && this.#token) return this.commit(positionBeforeStream(this.#token))
    if (last) {
      const appends = records.map((record) => ({ kind: 'append' as const, version: record.version, stream: this.#stream, record, truncated: false }))
      return this.deliver(positionAt(last.seq, head), records, appends, () => this.#recheck(head, readAt))
    }
    if (restored) return this.commit(positionAt(head.lastSeq, head)) // the record that proves the restore may be truncated later
    return this.#waitForRecords()
  }

  protected async checkPosition(): Promise<void> {
    const { epoch } = this.#parse()
    if (epoch && !epoch.equals((await this.#streams.head(this.#stream, this.#calling)).epoch)) {
      throw new GapError('the cursor is gone, and the stream was deleted or restored')
    }
  }

  #parse(): { seq: number, epoch?: Buffer | undefined, start?: Buffer | undefined } {
    if (!this.position) return { seq: 0 }
    const [, seq, at, hex] = /^(\d{1,15})\/(@?)((?:[0-9a-f]{2})*)$/.exec(this.position.toString('latin1')) ?? []
    if (seq === undefined) throw invalid('cursor', 'does not hold a position of consumeRecords')
    return { seq: Number(seq), [at ? 'start' : 'epoch']: hex ? Buffer.from(hex, 'hex') : undefined }
  }

  /** Returns the records after the position. `restored` means that the stream is a copy or a branch of the one that the position names. */
  async #read(): Promise<RecordsPage & { restored: boolean }> {
    const { seq, epoch, start } = this.#parse()
    const page = await this.#streams.read(this.#stream, { after: seq, limit: this.limit, ...this.#calling }), { head } = page
    const restored = epoch !== undefined && !epoch.equals(head.epoch)
    const otherStream = restored && !epoch.subarray(0, streamBytes).equals(head.epoch.subarray(0, streamBytes))
    if (start && head.floorSeq > 1) await this.#checkFirst(start, head.floorSeq)
    // A recovery by an older release keeps the epoch.
    else if (otherStream || epoch && (seq > head.lastSeq || (restored || !this.#verified) && seq >= head.floorSeq)) await this.#checkLast(seq, head)
    this.#verified = true
    if (restored) this.warnOfBranch(`after record ${seq} in the epoch ${head.epoch.toString('hex')}`)
    return { ...page, restored }
  }

  /**
   * Fails with a gap unless the stream has the last record that was processed. A restored copy keeps the numbers and times
   * of records. In a stream that was made again, or has lost its end, the record is missing or younger than the cursor.
   */
  async #checkLast(last: number, head: Head): Promise<void> {
    const gone = 'the stream was deleted, or it was restored or recovered without the last record that the consumer has processed'
    if (!head.exists || last < head.floorSeq || last > head.lastSeq) throw new GapError(gone)
    const page = await this.#streams.read(this.#stream, { after: last - 1, limit: 1, ...this.#calling }), [record] = page.records
    if (!page.head.epoch.equals(head.epoch) || record?.seq !== last) throw new StartOver()
    if (record.appendedMs > timeOf(this.version)) throw new GapError(gone)
  }

  /** Fails if the first record since the token is truncated. The floor does not tell, because numbers continue after a deletion. */
  async #checkFirst(token: Buffer, floorSeq: number): Promise<void> {
    const truncated = Object.assign(new BelowFloorError(`the records were truncated; the first that can be read is ${floorSeq}`), { floorSeq })
    for (let more = true; more;) {
      const page = await this.changes({ token, keysOnly: true, limit: 1 }).catch((err: unknown) => { throw isGap(err) ? truncated : err })
      const [first] = page.changes
      if (first && 'truncated' in first && first.truncated) throw truncated
      token = page.token
      more = page.more && !first
    }
  }

  /** A restored cursor may have the expected version, although the restored stream lacks the batch. */
  async #recheck(read: Head, readAt: number): Promise<void> {
    if (performance.now() - readAt < recheckMs) return
    const head = await this.#streams.head(this.#stream, this.#calling)
    if (head.exists && !head.epoch.equals(read.epoch)) throw new StartOver()
  }

  /** Moves the cursor before the oldest record that was not processed. */
  async #resync(gap: Error): Promise<void> {
    const { token } = await this.changes({})
    const { seq: younger, head } = await this.#streams.seek(this.#stream, timeOf(this.version) + 1, { byAppend: true, ...this.#calling })
    const next = Math.max(head.floorSeq, Math.min(younger, this.#parse().seq + 1))
    return this.resync(head.exists ? positionAt(next - 1, head) : positionBeforeStream(token), gap)
  }

  async #waitForRecords(): Promise<void> {
    const token = this.#token
    this.#token = undefined
    const page = await this.changes({ token, keysOnly: true, limit: 1, waitMs: token ? pollMs : 0 })
      .catch((err: unknown) => { throw isGap(err) ? new StartOver() : err })
    if (page.changes.length === 0) this.#token = page.token // otherwise the reads catch up, and the next wait begins after them
  }
}
