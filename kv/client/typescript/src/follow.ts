// Joins the watch of an inbox, which has no history, with catch-ups by Inbox and History. The steps are described at
// WatchTarget.inbox in watch.proto.
import { create } from '@bufbuild/protobuf'
import * as args from './args.js'
import { Badge } from './badge.js'
import type { Caller } from './caller.js'
import type { Source } from './catch-up.js'
import { type AnyChange, type InboxChange, inboxChangeOf } from './changes.js'
import type { HistoryPage, HistoryPageOptions, InboxPage, InboxPageOptions, Reads } from './conversation-pages.js'
import { GapError, invalid, NotMemberError } from './errors.js'
import { type WatchEvent, WatchStartSchema } from './gen/vipkv/v1/watch_pb.js'
import { isHidden, isOutdated, sameState } from './member-state.js'
import { headOf, type Member, type StreamRecord, textOf } from './records.js'
import { Restarts } from './restarts.js'
import { type Delivered, FollowState, hiding, nowhere, type Position, positionOf, raised, stillHidden } from './sync-state.js'
import { departure, type Listed, Syncer, type Update, updateOf, type Updates } from './sync.js'
import type { Thread } from './threads.js'
import { type Feed, mayRestart, startFeed } from './watch.js'

export interface FollowOptions extends args.CallOptions {
  /** Of a conversation that is new to the state, load only about this many of the newest records. */
  recent?: number | undefined
  /**
   * A conversation in which the device has missed more new, edited or recalled records than this begins anew, with `reset` and
   * the `recent` newest records. It is also the default of `recent`.
   */
  maxBehind?: number | undefined
  /**
   * Also deliver the annotations of conversations and records. A record whose annotations have changed then counts towards
   * `maxBehind`. If the state was stored with the other setting, each conversation is loaded anew once.
   */
  annotations?: boolean | undefined
  /** Give each update a `badge`. It does not show in the state, so a device that turns it on gets its first badges from `inbox`. */
  badges?: boolean | undefined
  /** Also deliver the numbers of replies, for `applyThreads`. It does not show in the state, so turn it on for a new state. */
  replies?: boolean | undefined
  /** With a new state: yield the user's conversations without their records, and then only what happens later. */
  fromNow?: boolean | undefined
  /**
   * With a new state: a token of `inboxPage`. The loop begins with the records that were sent, edited or recalled after it,
   * and the conversations that were left. A token from before a restore gets a GapError.
   */
  since?: Uint8Array | undefined
  /** Called whenever the loop has caught up: at its start, and after each interruption. */
  onLive?: (() => void) | undefined
}

/** Bounds `Follower.counted`. */
const countedThreadsMax = 1000

type StreamChange = Extract<InboxChange, { stream: string }>
type RecordChange = Extract<StreamChange, { record: unknown }>

/** @internal */
export async function* followInbox(
  caller: Caller, newReads: (onRangeWait?: () => void) => Reads, user: string, state: FollowState, options: FollowOptions | undefined,
): Updates {
  if (!(state instanceof FollowState)) throw invalid('state', 'must be a FollowState: use new FollowState() or FollowState.parse()')
  const o = args.fields(options, {
    recent: args.positive, maxBehind: args.positive, annotations: args.flag, fromNow: args.flag, since: args.opaque, onLive: args.callable,
    badges: args.flag, replies: args.flag, signal: args.signal,
  })
  const { signal, since } = o
  if (o.fromNow && since?.length) throw invalid('options', 'fromNow and since exclude each other')
  const start = create(WatchStartSchema, { target: { kind: { case: 'inbox', value: args.text(user, 'user') }, annotations: o.annotations, states: true } })
  // A start keeps its turn until the caller's code runs, so the users of a storm become live one after the other.
  let starting = false
  const endStart = () => {
    if (starting) caller.followStarts.release()
    starting = false
  }
  let hasTurn = false
  const endTurn = () => {
    if (hasTurn) caller.followTurns.release()
    hasTurn = false
  }
  const inTurn = async <T>(call: () => Promise<T>) => {
    if (starting) return call()
    await caller.followTurns.acquire(signal) // the wait does not count towards the timeout
    hasTurn = true
    return call().finally(endTurn)
  }
  const reads = newReads(() => {
    endStart()
    endTurn()
  })
  const queued: Reads = {
    inboxPage: (...values) => inTurn(() => reads.inboxPage(...values)),
    historyPage: (...values) => inTurn(() => reads.historyPage(...values)),
  }
  const follower = new Follower({ inTurn: queued, direct: newReads(), shared: caller.pool }, user, state, o)
  if (since?.length && state.token.length === 0 && state.positions.size === 0) await follower.startAt(since)
  const restarts = new Restarts(caller.pool, signal)
  for (let begun = false; ;) {
    let feed: Feed | undefined, event: WatchEvent
    try {
      await caller.followStarts.acquire(signal)
      starting = true;
      [feed, event] = await startFeed(caller, { ...start, since: state.token }, signal)
      follower.left.clear() // a new watch begins after all that has been read
      follower.sets.clear()
      follower.counted.clear()
      for (begun = true; ; event = await feed.next({ deadline: Infinity, signal })) {
        for await (const update of follower.handle(event)) {
          endStart()
          yield update
        }
        endStart()
        feed.consumed(event)
      }
    } catch (err) {
      endStart()
      // After a gap the tenant has been replaced, and the next catch-up loads everything anew.
      if (!begun || !(err instanceof GapError || mayRestart(err, feed !== undefined))) throw err
      await restarts.pause(err, feed !== undefined)
    } finally {
      feed?.stop()
    }
  }
}

class Follower {
  /** The newest version yielded of each conversation that a read has found left, while the watch may be behind that. */
  readonly left = new Map<string, bigint>()
  /** By "SEQ STREAM": the version of each set of annotations that was yielded, while the watch may be behind that. */
  readonly sets = new Map<string, bigint>()
  /** By "ROOT STREAM": the version of some threads that were read, so that an erasure does not read a thread for each reply. */
  readonly counted = new Map<string, bigint>()
  /** As of the start of the catch-up. The token may not lead to these conversations again, so they get a position only with their last page. */
  #outdated = new Set<string>()
  /** By stream. Badges hold the text of messages, so they are no part of the stored state. */
  readonly #badges = new Map<string, Badge>()

  constructor(private readonly source: Source, private readonly user: string, private readonly state: FollowState, private readonly o: FollowOptions) {}

  /** Makes the state that of a device which has synced up to a token. */
  async startAt(token: Buffer): Promise<void> {
    const positions = new Map<string, Position>()
    let at = 0n
    // The sync adds the conversations that were left, and those that the pages of the list have missed.
    for (const since of [undefined, token]) {
      for (let o: InboxPageOptions | undefined = { since, limit: 10_000, signal: this.o.signal }; o;) {
        const page: InboxPage = await this.source.inTurn.inboxPage(this.user, o)
        for (const { stream, head, member } of page.conversations) positions.set(stream, positionOf(head, member, 0n, this.o.annotations))
        at = page.sinceAt
        o = page.next
      }
    }
    if (at === 0n) throw invalid('since', "the cluster's release is too old for it")
    for (const [stream, position] of positions) this.state.positions.set(stream, position)
    this.state.token = token
    this.#advance(at)
  }

  async *handle({ sync, unchanged, conversations, changes, cursorStays, token, resolved }: WatchEvent): Updates {
    if (sync) {
      const { positions } = this.state
      this.#outdated = this.state.outdated(this.o.annotations)
      const complete = unchanged && conversations.length === positions.size && conversations.every((name) => positions.has(textOf(name))) ||
        this.o.fromNow && this.state.token.length === 0 && (yield* this.#skipToNow())
      if (!complete || this.#outdated.size > 0) yield* this.#filter(this.#syncer().run())
      this.#outdated.clear()
      this.#advance(0n)
      this.o.onLive?.()
    }
    for (const change of changes.map(inboxChangeOf)) {
      if ('stream' in change) yield* this.#apply(change, cursorStays)
    }
    if (token.length > 0) {
      this.state.token = Buffer.from(token)
      this.#advance(resolved)
    }
  }

  #syncer(): Syncer {
    return new Syncer(this.source, this.user, this.state, this.o, this.state.delivered)
  }

  #changedAfter(stream: string): bigint {
    return this.state.positions.get(stream)?.changedAfter ?? 0n
  }

  /** Notes that all changes up to a timestamp have been yielded. */
  #advance(resolved: bigint): void {
    const { positions, delivered } = this.state
    for (const ahead of [this.left, this.sets]) ahead.forEach((version, key) => { if (version <= resolved) ahead.delete(key) })
    for (const [stream, position] of positions) {
      const changedAfter = greater(position.changedAfter, resolved), edits = delivered.get(stream)?.edits
      positions.set(stream, { ...position, changedAfter })
      edits?.forEach((version, seq) => { if (version <= changedAfter) edits.delete(seq) })
    }
  }

  /** Takes the present as the position of each conversation that is new, and reports whether that ends the catch-up. */
  async *#skipToNow(): Updates<boolean> {
    let began = 0n // the present of an earlier call, whose state was stored without a token
    for (const { changedAfter } of this.state.positions.values()) {
      if (changedAfter !== 0n && (began === 0n || changedAfter < began)) began = changedAfter
    }
    const complete = this.state.positions.size === 0, { token, total } = yield* this.#skipPages({ sync: true }, began)
    // Pages miss the conversations that move to the front. The watch has the changes of the others.
    if (this.state.positions.size < total) yield* this.#skipPages({ since: token }, began)
    if (complete) this.state.token = token
    return complete
  }

  /** Starts the new conversations of all pages at `began`, or else at the present, and returns the last page. */
  async *#skipPages(first: InboxPageOptions, began: bigint): Updates<InboxPage> {
    for (let o: InboxPageOptions = { ...first, limit: 10_000, annotations: this.o.annotations, badges: this.o.badges, signal: this.o.signal }; ;) {
      const page = await this.source.inTurn.inboxPage(this.user, o)
      for (const { stream, left, head, member, annotation, badge } of page.conversations) {
        if (left || this.state.positions.has(stream)) continue
        const behind = began !== 0n && head.lastVersion > began // the catch-up finds its new records
        yield this.#reset({ stream, head, member, annotation, badge }, began === 0n ? page.at : began, behind ? 0 : head.lastSeq)
      }
      if (!page.next) return page
      o = page.next
    }
  }

  /** Starts a conversation after a record and a timestamp. */
  #reset({ stream, head, member, annotation, badge }: Listed, changedAfter: bigint, lastSeq = head.lastSeq): Update {
    this.state.positions.set(stream, positionOf(head, member, changedAfter, this.o.annotations))
    this.state.delivered.set(stream, { head, member, lastSeq, edits: new Map(), annotation })
    this.#setBadge(stream, badge)
    return updateOf(this.state, { stream, head, member, annotation, badge: this.#badges.get(stream) }, true, [])
  }

  /** Yields the updates of a catch-up, without what has been yielded before. */
  async *#filter(updates: Updates): Updates {
    const { positions, delivered } = this.state
    for await (const update of updates) {
      const { stream, head, member, annotation, annotationSets, position } = update
      if (update.left) {
        const known = delivered.get(stream)
        if (known) this.left.set(stream, [known.head.lastVersion, ...known.edits.values()].reduce(greater, known.member.version))
        yield* this.#leave(stream)
        continue
      }
      const at = BigInt(position.changed_after)
      if (this.#outdated.has(stream)) positions.set(stream, position.epoch ? positionOf(head, member, at, this.o.annotations) : nowhere)
      else if (update.reset) positions.set(stream, positionOf(head, member, completeUpTo(update), this.o.annotations))
      for (const { seq, version } of annotationSets) if (version > at) this.sets.set(`${seq} ${stream}`, version)
      const old = update.reset ? undefined : delivered.get(stream), d = { lastSeq: 0, edits: new Map<number, bigint>(), ...old, head, member, annotation }
      delivered.set(stream, d)
      const records = update.records.filter((record) => take(d, record, this.#changedAfter(stream)))
      positions.set(stream, raised(positions.get(stream) ?? nowhere, at))
      this.state.token = Buffer.from(update.token, 'base64')
      const same = records.length + annotationSets.length === 0 && member.version === old?.member.version && member.readSeq === old.member.readSeq &&
        head.floorSeq === old.head.floorSeq && head.members === old.head.members && annotation?.version === old.annotation?.version &&
        sameState(member.state, old.member.state) && !update.threads?.size
      if (this.#setBadge(stream, update.badge) || !same) yield updateOf(this.state, update, update.reset, records)
    }
  }

  /** Yields a change of the watch, unless a catch-up has read it already. */
  async *#apply(change: StreamChange, cursorStays: boolean): Updates {
    const { stream } = change, d = this.state.delivered.get(stream)
    if (d && (change.kind === 'member' || change.kind === 'cursor') && change.version <= d.member.version && !isOutdated(d.member.state, change)) return
    if (!d && this.#isPast(change)) return
    if (change.kind === 'member' && change.removed) {
      yield* this.#leave(stream)
    } else if (!d || change.kind === 'member' && change.member.firstSeq !== d.member.firstSeq) {
      yield* this.#load(change)
    } else {
      const { state } = d.member
      // The reads may fail, so they precede all changes of the state.
      const read = this.o.badges === true || isOutdated(state, change) ? await this.#badgeAndMember(d, change) : undefined
      const member = read?.member ?? d.member
      const threads = this.o.replies && needsRecount(change, member) ? await this.#recount(change) : undefined
      d.member = member
      const otherBadge = read !== undefined && this.#setBadge(stream, read.badge.after(change, member, cursorStays))
      if (change.kind === 'annotation') {
        yield* this.#annotate(d, change)
        return
      }
      const position = this.state.positions.get(stream) ?? nowhere
      if (!stillHidden(position, d.member)) {
        yield* this.#load(change)
        return
      }
      this.state.positions.set(stream, hiding(position, d.member))
      const records = applyTo(d, change, this.#changedAfter(stream), cursorStays)
      if (records || otherBadge || !sameState(state, d.member.state) || threads?.size) {
        yield updateOf(this.state, { stream, ...d, badge: this.#badges.get(stream), threads }, false, records ?? [])
      }
    }
  }

  /** Reads the thread of a reply. */
  async #recount({ stream, version, record: { seq, root } }: RecordChange): Promise<Map<number, Thread> | undefined> {
    if (!root || version <= (this.counted.get(`${root} ${stream}`) ?? 0n)) return undefined
    const page = await this.#read(stream, { after: seq - 1, before: seq + 1, changedAfter: 1n, replies: true })
    if (this.counted.size >= countedThreadsMax) this.counted.clear()
    this.counted.set(`${root} ${stream}`, page?.threads?.get(root)?.version ?? 0n)
    return page?.threads
  }

  /** Returns the badge and the member's private state to which a change applies. If it outdates either, one read gets both. */
  async #badgeAndMember({ member }: Delivered, change: StreamChange): Promise<{ badge: Badge, member: Member }> {
    const badge = this.#badges.get(change.stream)
    if (badge && !badge.needsRead(change) && !isOutdated(member.state, change)) return { badge, member }
    const now = await this.#peek(change.stream, this.o.badges) // the watch brings a removal
    // An annotation may yield nothing, and the change of the state is still to come.
    return { badge: now?.badge ?? new Badge(), member: now && change.kind !== 'annotation' ? withState(member, now.member) : member }
  }

  /** Stores a conversation's badge, and reports whether the caller may have seen another. */
  #setBadge(stream: string, badge = new Badge()): boolean {
    if (!this.o.badges) return false
    const old = this.#badges.get(stream)
    this.#badges.set(stream, badge)
    return !badge.looksLike(old)
  }

  /** Returns a page without records, or undefined if the user is no member. */
  #peek(stream: string, badge = false): Promise<HistoryPage | undefined> {
    return this.#read(stream, { before: 1, limit: 1, badge })
  }

  /** Returns undefined if the user is no member. */
  #read(stream: string, options: HistoryPageOptions): Promise<HistoryPage | undefined> {
    return this.source.inTurn.historyPage(stream, this.user, { ...options, signal: this.o.signal }).catch((err: unknown) => {
      if (!(err instanceof NotMemberError)) throw err
      return undefined
    })
  }

  /** Yields only changes above the conversation's position, so the next catch-up replaces all that they have touched. */
  *#annotate(d: Delivered, change: Extract<AnyChange, { kind: 'annotation' }>): Generator<Update, void, undefined> {
    const { stream, version, annotation } = change, { seq } = annotation
    const known = seq === 0 ? d.annotation?.version ?? d.head.annotationDeleted : this.sets.get(`${seq} ${stream}`)
    if (change.truncated || version <= greater(this.#changedAfter(stream), known ?? 0n)) return
    if (seq === 0) d.annotation = change.deleted ? undefined : annotation
    else if (seq < Math.max(d.member.firstSeq, d.head.floorSeq) || isHidden(d.member, seq)) return
    yield updateOf(this.state, { stream, ...d, badge: this.#badges.get(stream), annotations: seq === 0 ? [] : [annotation] }, false, [])
  }

  /** Reads a conversation that is new to the state, or in which the member now sees other records. The read includes the change. */
  async *#load(change: StreamChange): Updates {
    const { stream, version } = change, joined = change.kind === 'member' ? change.member : undefined
    const now = await this.#peek(stream)
    if (now && (!joined || now.member.firstSeq === joined.firstSeq)) {
      yield* this.#filter(this.#syncer().updateAll([{ stream, ...now }], greater(version, this.#changedAfter(stream))))
      if (this.state.delivered.has(stream)) return
    }
    if (!joined || this.#isPast(change)) return
    // This membership has ended already. The watch has its records, and then its end.
    yield this.#reset({ stream, head: { ...headOf(), exists: true, lastSeq: joined.firstSeq - 1, floorSeq: 1 }, member: joined }, version)
  }

  #isPast({ stream, version }: StreamChange): boolean {
    return version <= (this.left.get(stream) ?? 0n)
  }

  *#leave(stream: string): Generator<Update, void, undefined> {
    this.state.delivered.delete(stream)
    this.#badges.delete(stream)
    if (this.state.positions.delete(stream)) yield departure(this.state, stream)
  }
}

function greater(a: bigint, b: bigint): bigint {
  return a > b ? a : b
}

/** Returns a copy of a member with the private state of another. */
function withState(member: Member, { state }: Member): Member {
  const copy: Member = { ...member, state }
  if (!state) delete copy.state
  return copy
}

/** Returns a timestamp after which a catch-up finds all that the first page of a conversation lacks. */
function completeUpTo({ records, head }: Update): bigint {
  if ((records.at(-1)?.seq ?? head.lastSeq) === head.lastSeq) return head.lastVersion
  return (records.findLast((record) => record.state === 'appended')?.version ?? 1n) - 1n // the next record may have the same version
}

/**
 * Reports whether a device cannot count a change of a thread itself. It never gets a reply that is hidden already. After a redaction it
 * cannot just subtract one: it may never have counted the reply, and does not know the one before.
 */
function needsRecount(change: StreamChange, member: Member): change is RecordChange {
  return change.kind === 'redact' || change.kind === 'append' && isHidden(member, change.record.seq) && !isHidden(member, change.record.root ?? 0)
}

/** Reports whether this version of a record has not been yielded yet, and notes it. */
function take(d: Delivered, { seq, state, version }: StreamRecord, changedAfter: bigint): boolean {
  const edited = state !== 'appended' && version > greater(changedAfter, d.edits.get(seq) ?? 0n), isNew = seq > d.lastSeq
  if (edited) d.edits.set(seq, version)
  if (isNew) d.lastSeq = seq
  return isNew || edited
}

/** Returns the records to yield for a change, or undefined if it has no effect. Earlier updates keep their head and member. */
function applyTo(d: Delivered, change: StreamChange, changedAfter: bigint, cursorStays: boolean): StreamRecord[] | undefined {
  const readUpTo = (seq: number) => { d.member = { ...d.member, readSeq: Math.max(d.member.readSeq, seq) } }
  switch (change.kind) {
    case 'member':
      d.member = withState({ ...change.member, readSeq: d.member.readSeq }, d.member)
      return []
    case 'cursor':
      if (change.readSeq <= d.member.readSeq) return undefined
      readUpTo(change.readSeq)
      return []
    case 'truncate':
      if (change.floorSeq <= d.head.floorSeq) return undefined
      d.head = { ...d.head, floorSeq: change.floorSeq }
      return []
    case 'append': case 'replace': case 'redact': {
      const { record } = change, appended = change.kind === 'append'
      if (record.seq < d.member.firstSeq || appended && record.seq <= d.lastSeq || !take(d, record, changedAfter)) return undefined
      if (record.seq > d.head.lastSeq) {
        d.head = { ...d.head, lastSeq: record.seq, lastVersion: change.version }
        if (record.timeMs === record.appendedMs) delete d.head.lastOriginalMs
        else d.head.lastOriginalMs = record.timeMs
      }
      if (appended && record.sender === d.member.user && !cursorStays) readUpTo(record.seq) // the change of the cursor follows, and then has no effect
      return !change.truncated && record.seq >= d.head.floorSeq && !isHidden(d.member, record.seq) ? [record] : undefined
    }
    default:
      return undefined
  }
}
