import type { AnnotationChanges } from './annotations.js'
import * as args from './args.js'
import { timed } from './badge.js'
import { CatchUp, type Source } from './catch-up.js'
import type { Conversation, InboxPage, InboxPageOptions } from './conversation-pages.js'
import { GapError, invalid } from './errors.js'
import { headOf, memberOf, type StreamRecord } from './records.js'
import { type Delivered, hiding, nowhere, raised, stored, type SyncPosition, SyncState } from './sync-state.js'
import type { Thread } from './threads.js'

/** The number of further conversations whose first pages a sync reads ahead. */
const readAheadWindow = 32

export interface SyncOptions extends args.CallOptions {
  /** If nothing has changed, wait this long for a change; at most 30 s. */
  waitMs?: number | undefined
  /** Of a conversation that is new to the device, load only about this many of the newest records. */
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
}

/**
 * A change to a device's copy of one conversation. If `left` is true, delete the conversation. If `reset` is true, delete
 * its records; in any case, delete those below `head.floorSeq`, and those for which `isHidden(member, seq)` is true. Then store
 * each record in place of the one with its number.
 * With the option `annotations`, `annotation` is always the conversation's current one. The records come without theirs: keep
 * those apart, as `applyAnnotations` does.
 */
export interface Update extends Omit<Conversation, 'lastRecord'>, AnnotationChanges {
  reset: boolean
  records: StreamRecord[]
  /**
   * With the option `replies`: each replaces the thread of its root, which the device may not have loaded. A reply that
   * `followInbox` yields live comes without its thread, so use `applyThreads`.
   */
  threads?: Map<number, Thread> | undefined
  /**
   * `position` and `token` let a device keep its own state, `{ token, conversations: { [stream]: position } }`, which `parse`
   * accepts as JSON. With the update, it stores the position, or deletes it if `left` is true, and the token unless that is ''.
   */
  position: SyncPosition
  token: string
}

/** @internal */
export type Updates<T = void> = AsyncGenerator<Update, T, undefined>

/** @internal */
export async function* sync(source: Source, user: string, state: SyncState, options: SyncOptions | undefined): Updates {
  if (!(state instanceof SyncState)) throw invalid('state', 'must be a SyncState: use new SyncState() or SyncState.parse()')
  const o = args.fields(options, {
    waitMs: args.count, recent: args.positive, maxBehind: args.positive, annotations: args.flag, badges: args.flag, replies: args.flag, signal: args.signal,
  })
  yield* new Syncer(source, user, state, o).run()
}

/** @internal */
export type Listed = Pick<Conversation, 'stream' | 'head' | 'member' | 'annotation' | 'badge'>

/** @internal Returns an update with the state's present position. */
export function updateOf(state: SyncState, content: Listed & Partial<AnnotationChanges> & Pick<Update, 'threads'>, reset: boolean, records: StreamRecord[]): Update {
  const { stream, head, member, annotation, badge, threads, annotationSets = [], annotations = [] } = content
  const unread = Math.max(0, head.lastSeq - Math.max(member.readSeq, member.firstSeq - 1, head.floorSeq - 1))
  const position = stored(state.positions.get(stream) ?? nowhere)
  const token = state.token.toString('base64')
  return timed({
    stream, left: false, head, member, unread, ...badge && { badge }, reset, records, ...threads && { threads }, annotation, annotationSets, annotations,
    position, token,
  })
}

/** @internal */
export function departure(state: SyncState, stream: string): Update {
  return { ...updateOf(state, { stream, head: headOf(), member: memberOf(undefined) }, false, []), left: true }
}

/** @internal */
export class Syncer {
  /** The device's conversations that the inbox has yet to show: the outdated ones, or in a listing all. */
  #unlisted = new Set<string>()
  #paged = false
  /** The user has left a conversation after the inbox had counted it, so equal numbers prove nothing. */
  #removed = false

  constructor(
    private readonly source: Source, private readonly user: string, private readonly state: SyncState, private readonly o: SyncOptions,
    private readonly delivered?: ReadonlyMap<string, Delivered>,
  ) {}

  async *run(): Updates {
    const { state } = this
    if (state.token.length > 0) {
      this.#unlisted = state.outdated(this.o.annotations)
      try {
        const last = yield* this.#applyInbox({ since: state.token, waitMs: this.#unlisted.size > 0 ? 0 : this.o.waitMs })
        if (this.#agreesWith(last)) {
          state.token = last.token
          return
        }
      } catch (err) {
        if (!(err instanceof GapError)) throw err
        for (const stream of state.positions.keys()) state.positions.set(stream, nowhere) // the tenant was restored
        state.token = Buffer.alloc(0)
      }
    }
    this.#unlisted = new Set(state.positions.keys())
    let last = yield* this.#applyInbox({ sync: true })
    if (this.#paged) last = yield* this.#applyInbox({ since: last.token }) // pages miss what has moved to the front meanwhile
    for (const stream of [...this.#unlisted].sort()) yield* this.#leave(stream)
    state.token = last.token
  }

  /** Reports whether the state has the conversations that a page counts. No sync reports an erasure, or what a changed role hides. */
  #agreesWith({ total }: InboxPage): boolean {
    return this.state.positions.size === total && !this.#removed && this.#unlisted.size === 0
  }

  /** Updates the conversations of all pages, and returns the last page. */
  async *#applyInbox(first: InboxPageOptions): Updates<InboxPage> {
    const changed: Conversation[] = []
    for (let o: InboxPageOptions = { ...first, limit: 1000, signal: this.o.signal }; ;) {
      const page = await this.source.inTurn.inboxPage(this.user, o)
      for (const conversation of page.conversations) {
        this.#unlisted.delete(conversation.stream)
        if (conversation.left) yield* this.#leave(conversation.stream)
        else changed.push(conversation)
      }
      if (!page.next) {
        yield* this.updateAll(changed.sort((a, b) => b.timeMs - a.timeMs || Number(b.head.lastVersion - a.head.lastVersion)), page.at, page)
        return page
      }
      o = page.next
      this.#paged = true
    }
  }

  /** Updates conversations in turn, while it reads the next ones. The last update gets the token of `inbox`, if the device then lacks nothing. */
  async *updateAll(changed: Listed[], at: bigint, inbox?: InboxPage): Updates {
    const all = changed.map((c) =>
      new CatchUp(this.source, this.user, this.o, c, this.state.positions.get(c.stream) ?? nowhere, this.delivered?.get(c.stream)?.lastSeq ?? 0))
    let ahead = 0
    for (const [i, catchUp] of all.entries()) {
      for (ahead = Math.max(ahead, i + 1); ahead <= i + readAheadWindow && all[ahead]?.readAhead();) ahead++
      yield* this.#update(catchUp, at, i === all.length - 1 ? inbox : undefined)
    }
  }

  /** Yields the records that have changed since the conversation's position, and then raises that to `at`. */
  async *#update(catchUp: CatchUp, at: bigint, inbox: InboxPage | undefined): Updates {
    const { stream } = catchUp, { positions } = this.state
    for (let page = await catchUp.take(); page; page = await catchUp.take()) {
      positions.set(stream, page.reset ? nowhere : hiding(positions.get(stream) ?? nowhere, page.member)) // the caller may apply the update and stop
      const update = updateOf(this.state, { stream, ...page }, page.reset, page.records)
      if (!page.next) {
        const end = raised(catchUp.from, at)
        yield { ...update, position: stored(end), token: inbox && this.#agreesWith(inbox) ? inbox.token.toString('base64') : update.token }
        positions.set(stream, raised(end, positions.get(stream)?.changedAfter ?? 0n)) // followInbox may have got further
        return
      }
      yield update
    }
    this.#removed = true
    yield* this.#leave(stream)
  }

  *#leave(stream: string): Generator<Update, void, undefined> {
    const { positions } = this.state
    if (!positions.has(stream)) return
    positions.set(stream, nowhere) // in case the caller applies the update and stops, and the user then joins again
    yield departure(this.state, stream)
    positions.delete(stream)
  }
}
