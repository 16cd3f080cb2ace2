import * as args from './args.js'
import type { Conversation, Conversations, HistoryOptions, InboxPage, InboxPageOptions } from './conversations.js'
import { GapError, invalid, NotMemberError } from './errors.js'
import { type Head, headOf, type Member, memberOf, type StreamRecord } from './records.js'
import { nowhere, type Position, SyncState } from './sync-state.js'

export interface SyncOptions extends args.CallOptions {
  /** If nothing has changed, wait this long for a change; at most 30 s. */
  waitMs?: number | undefined
  /** Of a conversation that is new to the device, load only about this many of the newest records. */
  recent?: number | undefined
}

/**
 * A change to a device's copy of one conversation. If `left` is true, delete the conversation. If `reset` is true, delete
 * its records; in any case, delete those below `head.floorSeq`. Then store each record in place of the one with its number.
 */
export interface Update extends Omit<Conversation, 'lastRecord'> {
  reset: boolean
  records: StreamRecord[]
}

/** @internal */
export type Updates<T = void> = AsyncGenerator<Update, T, undefined>

/** @internal */
export async function* sync(calls: Conversations, user: string, state: SyncState, options: SyncOptions | undefined): Updates {
  if (!(state instanceof SyncState)) throw invalid('state', 'must be a SyncState: use new SyncState() or SyncState.parse()')
  yield* new Syncer(calls, user, state, args.fields(options, { waitMs: args.count, recent: args.positive, signal: args.signal })).run()
}

/** @internal */
export type Reads = Pick<Conversations, 'inboxPage' | 'historyPage'>

/** @internal */
export function updateOf(stream: string, head: Head, member: Member, reset: boolean, records: StreamRecord[]): Update {
  const unread = Math.max(0, head.lastSeq - Math.max(member.readSeq, member.firstSeq - 1, head.floorSeq - 1))
  return { stream, left: false, head, member, unread, reset, records }
}

/** @internal */
export function departure(stream: string): Update {
  return { ...updateOf(stream, headOf(), memberOf(undefined), false, []), left: true }
}

function matches(position: Position, head: Head, member: Member): boolean {
  return position.epoch.equals(head.epoch) && position.firstSeq === member.firstSeq
}

/** @internal */
export class Syncer {
  /** In a listing: the device's conversations that the inbox has not shown yet. */
  #unlisted = new Set<string>()
  #paged = false
  /** The user has left a conversation after the inbox had counted it, so equal numbers prove nothing. */
  #removed = false

  constructor(private readonly calls: Reads, private readonly user: string, private readonly state: SyncState, private readonly o: SyncOptions) {}

  async *run(): Updates {
    const { state } = this
    if (state.token.length > 0) {
      try {
        const last = yield* this.#applyInbox({ since: state.token, waitMs: this.o.waitMs })
        if (state.positions.size === last.total && !this.#removed) { // otherwise the user was erased, or a changed role hides or shows some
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
    for (const stream of this.#unlisted) yield* this.#leave(stream)
    state.token = last.token
  }

  /** Updates the conversations of all pages, and returns the last page. */
  async *#applyInbox(first: InboxPageOptions): Updates<InboxPage> {
    for (let o: InboxPageOptions = { ...first, limit: 1000, signal: this.o.signal }; ;) {
      const page = await this.calls.inboxPage(this.user, o)
      for (const conversation of page.conversations) {
        this.#unlisted.delete(conversation.stream)
        yield* conversation.left ? this.#leave(conversation.stream) : this.update(conversation, page.at)
      }
      if (!page.next) return page
      o = page.next
      this.#paged = true
    }
  }

  /** Yields the records that have changed since the conversation's position, and then moves that to `at`. */
  async *update(listed: Pick<Conversation, 'stream' | 'head' | 'member'>, at: bigint): Updates {
    const { stream } = listed, { positions } = this.state, { recent, signal } = this.o
    let from = positions.get(stream) ?? nowhere, reset = !matches(from, listed.head, listed.member)
    if (reset) from = { epoch: listed.head.epoch, firstSeq: listed.member.firstSeq, changedAfter: 0n }
    const after = reset && recent ? Math.max(0, listed.head.lastSeq - recent) : 0
    for (let o: HistoryOptions | undefined = { after, limit: 1000, changedAfter: from.changedAfter, signal }; o;) {
      let page
      try {
        page = await this.calls.historyPage(stream, this.user, o)
      } catch (err) {
        if (!(err instanceof NotMemberError)) throw err
        this.#removed = true
        yield* this.#leave(stream)
        return
      }
      const { head, member, records } = page
      if (!matches(from, head, member)) { // the user has left and joined again since the inbox was read
        if (positions.has(stream)) positions.set(stream, nowhere)
        yield* this.update({ stream, head, member }, at)
        return
      }
      o = page.next
      if (records.length === 0 && o) continue
      if (reset) positions.set(stream, nowhere)
      yield updateOf(stream, head, member, reset, records)
      reset = false
    }
    positions.set(stream, { ...from, changedAfter: at })
  }

  *#leave(stream: string): Generator<Update, void, undefined> {
    const { positions } = this.state
    if (!positions.has(stream)) return
    positions.set(stream, nowhere) // in case the caller applies the update and stops, and the user then joins again
    yield departure(stream)
    positions.delete(stream)
  }
}
