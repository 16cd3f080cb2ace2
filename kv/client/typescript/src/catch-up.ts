import type { AnnotationSet } from './annotations.js'
import type { HistoryOptions, HistoryPage, Reads } from './conversation-pages.js'
import { NotMemberError } from './errors.js'
import type { Head, Member, StreamRecord } from './records.js'
import { hiding, type Position, positionOf, stillHidden } from './sync-state.js'

/** The most calls in progress with which all syncs of a client read ahead. */
const readAheadMax = 64
const pageLimit = 1000, behindPageMin = 100

/** @internal */
export interface Limits {
  recent?: number | undefined
  maxBehind?: number | undefined
  annotations?: boolean | undefined
  badges?: boolean | undefined
  replies?: boolean | undefined
  signal?: AbortSignal | undefined
}

/** @internal The calls of a sync. Those that read ahead wait for no turn, and are counted in `shared`. */
export interface Source {
  inTurn: Reads
  direct: Reads
  shared: { readsAhead: number }
}

/** A page to yield, or undefined if the user is no member. */
type Step = HistoryPage & { reset: boolean, annotationSets: AnnotationSet[] } | undefined

/** @internal Reads what a device lacks of one conversation. It does not touch the state, so it can run ahead of its turn. */
export class CatchUp {
  readonly stream: string
  #next: HistoryOptions | undefined
  #reset = false
  #missed = 0
  #maxBehind: number
  #ahead: Promise<Step> | undefined

  /** The records up to `lastSeq` have been yielded before, unless they were edited since. */
  constructor(
    private readonly source: Source, private readonly user: string, private readonly o: Limits,
    listed: { stream: string, head: Head, member: Member }, public from: Position, private readonly lastSeq: number,
  ) {
    this.stream = listed.stream
    this.#maxBehind = o.maxBehind ?? Infinity
    this.#next = { limit: Math.max(behindPageMin, Math.min(this.#maxBehind + 1, pageLimit)), changedAfter: from.changedAfter, signal: o.signal }
    if (!this.#matches(listed.head, listed.member) || from.annotations !== (o.annotations ?? false)) this.#restart(listed.head, listed.member)
  }

  /** Starts to read the first page, and reports whether the client had room for the call. */
  readAhead(): boolean {
    const { shared, direct } = this.source
    if (shared.readsAhead >= readAheadMax) return false
    shared.readsAhead++
    this.#ahead = this.#read(direct).finally(() => shared.readsAhead--)
    this.#ahead.catch(() => undefined) // take reports it, unless the caller has left the loop
    return true
  }

  take(): Promise<Step> {
    const step = this.#ahead ?? this.#read(this.source.inTurn)
    this.#ahead = undefined
    return step
  }

  async #read(calls: Reads): Promise<Step> {
    for (;;) {
      const options = { ...this.#next, annotations: this.o.annotations, badge: this.o.badges, replies: this.o.replies }
      const page = await calls.historyPage(this.stream, this.user, options).catch((err: unknown) => {
        if (!(err instanceof NotMemberError)) throw err
      })
      if (!page) return undefined
      this.#next = page.next
      // The user may have left and joined again since the inbox was read.
      if (!this.#matches(page.head, page.member) || this.#behind(page) > this.#maxBehind) {
        this.#restart(page.head, page.member)
        continue
      }
      this.from = hiding(this.from, page.member)
      if (page.records.length + (page.threads?.size ?? 0) > 0 || !page.next) {
        const reset = this.#reset
        this.#reset = false
        return { ...page, reset, ...this.#detachAnnotations(page.records) }
      }
    }
  }

  /** Separates records from their annotations, and drops the records that the page has only because of those. */
  #detachAnnotations(page: StreamRecord[]): { records: StreamRecord[], annotationSets: AnnotationSet[] } {
    const records: StreamRecord[] = [], annotationSets: AnnotationSet[] = []
    if (!this.o.annotations) return { records: page, annotationSets }
    for (const whole of page) {
      const { annotations = [], annotationsVersion: version, ...record } = whole
      if (version) annotationSets.push({ seq: record.seq, version, annotations })
      if (!this.#onlyAnnotated(whole)) records.push(record)
    }
    return { records, annotationSets }
  }

  #onlyAnnotated({ version, annotationsVersion = 0n }: StreamRecord): boolean {
    return version <= this.from.changedAfter && this.from.changedAfter < annotationsVersion
  }

  #matches(head: Head, member: Member): boolean {
    return this.from.epoch.equals(head.epoch) && this.from.firstSeq === member.firstSeq && stillHidden(this.from, member)
  }

  /** Makes the next update begin the conversation anew. */
  #restart(head: Head, member: Member): void {
    const { recent, maxBehind, signal } = this.o
    this.from = positionOf(head, member, 0n, this.o.annotations)
    this.#next = { after: Math.max(0, head.lastSeq - (recent ?? maxBehind ?? Infinity)), limit: pageLimit, signal }
    this.#reset = true
    this.#maxBehind = Infinity
  }

  /** Counts a page, and returns how many records the device has missed at least. */
  #behind({ records, head }: HistoryPage): number {
    let later = 0
    const changed = records.filter((record) => !this.#onlyAnnotated(record))
    this.#missed += records.length - changed.length
    for (const { seq, state } of changed) {
      if (seq > this.lastSeq || state !== 'appended') this.#missed++
      if (later > 0 || state === 'appended') later = Math.max(0, head.lastSeq - Math.max(seq, this.lastSeq)) // all after a new one are new
    }
    return this.#missed + later
  }
}
