import { create } from '@bufbuild/protobuf'
import { checkConfirmed, ownAnnotation } from './annotations.js'
import * as args from './args.js'
import { badgeIn, checkBadges, timed } from './badge.js'
import type { Caller } from './caller.js'
import type { Written } from './commit.js'
import type { Conversation, HistoryOptions, HistoryPage, HistoryPageOptions, InboxOptions, InboxPage, InboxPageOptions } from './conversation-pages.js'
import * as w from './conversation-writes.js'
import { invalid } from './errors.js'
import { followInbox, type FollowOptions } from './follow.js'
import { Conversations as Service } from './gen/vipkv/v1/conversations_pb.js'
import { RequestIdSchema } from './gen/vipkv/v1/request_pb.js'
import { checkedChange, seqOrLast, type StateChange } from './member-state.js'
import * as r from './records.js'
import { recordsChecks } from './streams.js'
import type { FollowState, SyncState } from './sync-state.js'
import { sync, type SyncOptions, type Update } from './sync.js'
import { checkFiltered, filterChecks, filterMessage, threadsIn } from './threads.js'

/** A record from another system. */
export interface ImportedRecord {
  body: args.Data
  /** It identifies the record among those of its sender. */
  clientId?: string | undefined
  clientIdMs?: number | undefined
  /** The user need not be a member. */
  sender?: string | undefined
  /** The original time, in milliseconds since 1970. Default: that of the append. */
  timeMs?: number | undefined
  /** As for `send`. A reply's root may be an earlier record of the same call. */
  labels?: string[] | undefined
  quiet?: boolean | undefined
}

export interface AnnotateOptions extends args.WriteOptions, r.EpochOptions {
  /** Write only if the annotation has this version. `0n`: it must not exist. */
  ifVersion?: bigint | undefined
  /** For history from another system: the user need not be a member. It needs the rights of `importRecords`. */
  imported?: boolean | undefined
}

export interface MembersOptions extends args.CallOptions {
  /** Who asks. This user must be a member. */
  user?: string | undefined
  /** Only the users after this one. */
  after?: string | undefined
  /** Also return the private states, whose notices may then include recalled records. A user's token is denied. */
  states?: boolean | undefined
}

const calling = { signal: args.signal }
const writing = { signal: args.signal, requestId: args.requestId }
const historyChecks = { ...recordsChecks, changedAfter: args.versionOrZero, badge: args.flag, ...filterChecks }
const inboxChecks = { limit: args.natural, lastRecords: args.flag, badges: args.flag, annotations: args.flag, ...calling }
const changesChecks = { ...w.memberChecks, ...writing }
const sendChecks = { ...w.sendChecks, ...writing }

function importedRecord(value: unknown, name: string): { body: Buffer, labels: { items: string[] } | undefined, quiet?: boolean } {
  const timeMs = (time: unknown, field: string) => BigInt(args.between(1, Number.MAX_SAFE_INTEGER)(time, field))
  const { labels: items = [], ...record } = args.fields(value,
    { body: args.data, clientId: args.text, clientIdMs: args.wide, sender: args.text, timeMs, labels: args.list(args.text), quiet: args.flag }, name)
  return { ...record, body: args.required(record.body, `${name}.body`), labels: items.length > 0 ? { items } : undefined }
}

function who(stream: string, user: string): { stream: Buffer, user: string } {
  return { stream: r.streamName(stream), user: args.text(user, 'user') }
}

/** The calls on conversations, which are streams with members. With a user's token, `user` may be ''. */
export class Conversations {
  readonly #caller: Caller
  readonly #onRangeWait: (() => void) | undefined

  /** @internal `onRangeWait` is the option of that name for the reads of pages. */
  constructor(caller: Caller, onRangeWait?: () => void) {
    this.#caller = caller
    this.#onRangeWait = onRangeWait
  }

  /** Adds, changes and removes members, and may append a record, all or none. `seq` is that record's number, or 0. */
  async setMembers(stream: string, changes: w.MemberChanges): Promise<w.MembersChanged> {
    const { signal, requestId = {}, ...o } = args.fields(changes, changesChecks)
    return w.membersChangedOf(await this.#caller.call(Service.method.setMembers, { stream: r.streamName(stream), requestId, ...o }, { signal }))
  }

  /**
   * Is `setMembers` if all conditions hold, and otherwise throws a `ConditionFailedError` with the index of the first one
   * that does not. Use it to change a member without undoing a concurrent change or removal.
   */
  async setMembersIf(stream: string, changes: w.MemberChanges, conditions: w.MemberCondition[]): Promise<w.MembersChanged> {
    const { signal, requestId = {}, ...o } = args.fields(changes, changesChecks)
    const request = { change: { stream: r.streamName(stream), ...o }, conditions: w.memberConditions(conditions, 'conditions'), requestId }
    return w.membersChangedOf(await this.#caller.call(Service.method.setMembersIf, request, { signal }))
  }

  /** Yields the members with their read cursors, ordered by user. With the option `user`, that user must be a member. */
  async *members(stream: string, options?: MembersOptions): AsyncGenerator<r.Member, void, undefined> {
    const { signal, ...o } = args.fields(options, { user: args.text, after: args.text, states: args.flag, ...calling })
    do {
      const page = await this.#caller.call(Service.method.members, { stream: r.streamName(stream), limit: 1000, ...o }, { signal })
      yield* page.members.map(r.memberOf)
      o.after = page.nextAfter
    } while (o.after)
  }

  /** Appends a member's message, and raises the member's read cursor to it. Each user has client ids of their own. */
  async send(stream: string, user: string, message: r.NewRecord, options?: w.SendOptions & args.WriteOptions): Promise<w.Sent> {
    const { signal, requestId = {}, ...o } = args.fields(options, sendChecks)
    const request = w.sendRequest(r.streamName(stream), args.text(user, 'user'), r.newRecord(message, 'message'), o)
    request.requestId = create(RequestIdSchema, requestId)
    return w.sentOf(await this.#caller.call(request.options ? Service.method.sendWithOptions : Service.method.send, request, { signal }))
  }

  /** Replaces the body of the member's own message, if that still has the given version, and returns the new version. */
  async edit(stream: string, user: string, message: { seq: number, version: bigint }, body: args.Data, options?: args.WriteOptions & r.EpochOptions): Promise<bigint> {
    const { signal, requestId = {}, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...writing })
    const request = { ...who(stream, user), ...r.recordRef(message), body: args.data(body, 'body'), expectEpoch, requestId }
    return (await this.#caller.call(Service.method.amend, request, { signal })).version
  }

  /** Deletes the body of the member's own message forever, and returns the new version. */
  async recall(stream: string, user: string, seq: number, options?: args.CallOptions & r.EpochOptions): Promise<bigint> {
    const { signal, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...calling })
    const request = { ...who(stream, user), seq: args.wide(seq, 'seq'), redact: true, expectEpoch, requestId: {} }
    return (await this.#caller.call(Service.method.amend, request, { signal })).version
  }

  /**
   * Sets a member's annotation on a record, of at most 256 bytes. An empty value deletes it. It changes no unread count.
   * With the user '' and a credential that is no user's token, it sets the application's annotation, of at most 4 KiB. `seq`
   * may then be 0, for the conversation itself.
   */
  async annotate(stream: string, user: string, seq: number, value: args.Data, options?: AnnotateOptions): Promise<Written> {
    const { signal, requestId = {}, ...o } = args.fields(options, { ifVersion: args.versionOrZero, imported: args.flag, expectEpoch: args.opaque, ...writing })
    if (options && 'ifVersion' in options && options.ifVersion === undefined) {
      throw invalid('ifVersion', 'is undefined; leave it out to write in any case, or use 0n if the annotation must be missing')
    }
    const request = { ...who(stream, user), seq: args.wide(seq, 'seq'), value: args.data(value, 'value'), requestId, ...o }
    const { version, duplicate } = await this.#caller.call(Service.method.annotate, request, { signal })
    return { version, duplicate }
  }

  /** Raises a member's read cursor, and never lowers it. A number above the last one, such as Infinity, marks all as read. */
  async markRead(
    stream: string, user: string, seq: number, options?: args.CallOptions & { expectEpoch?: Uint8Array | undefined },
  ): Promise<{ readSeq: number, unread: number }> {
    const { signal, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...calling })
    const request = { ...who(stream, user), seq: seqOrLast(seq, 'seq'), epoch: expectEpoch, requestId: {} }
    const { readSeq, unread } = await this.#caller.call(Service.method.markRead, request, { signal })
    return { readSeq: Number(readSeq), unread: Number(unread) }
  }

  /**
   * Ends a member's notices in the thread of `root`, up to the reply `seq`. It does not move the read cursor. The root 0 stands
   * for all threads of the conversation, and the number Infinity for all replies.
   */
  async markThreadRead(stream: string, user: string, root: number, seq: number, options?: args.CallOptions & r.EpochOptions): Promise<void> {
    const { signal, expectEpoch } = args.fields(options, { expectEpoch: args.opaque, ...calling })
    const request = { ...who(stream, user), root: args.wide(root, 'root'), seq: seqOrLast(seq, 'seq'), expectEpoch, requestId: {} }
    await this.#caller.call(Service.method.markThreadRead, request, { signal })
  }

  /** Changes a member's private state. The user's devices get it as `member.state` from `inbox`, `historyPage`, `sync` and `followInbox`. */
  async setState(stream: string, user: string, change: StateChange): Promise<Written> {
    const { signal, requestId = {}, ...o } = checkedChange(change)
    const { version, duplicate } = await this.#caller.call(Service.method.setState, { ...who(stream, user), requestId, ...o }, { signal })
    return { version, duplicate }
  }

  /** Returns one page of the records that a member may see and has not hidden. */
  async historyPage(stream: string, user: string, options?: HistoryPageOptions): Promise<HistoryPage> {
    const { signal, after = 0, before = 0, label, sender, sinceMs, untilMs, hideReplies, ...o } =
      args.fields(options, { ...historyChecks, limit: args.positive, replies: args.flag })
    const filter = filterMessage({ label, sender, sinceMs, untilMs, hideReplies })
    const request = { ...who(stream, user), afterSeq: BigInt(after), beforeSeq: BigInt(before), filter, ...o }
    const page = await this.#caller.call(Service.method.history, request, { signal, onRangeWait: this.#onRangeWait })
    checkConfirmed(o.annotations, page)
    checkBadges(o.badge, page.badge !== undefined)
    checkFiltered(filter !== undefined || o.replies, page)
    const next = page.more ? { ...options, [o.reverse ? 'before' : 'after']: Number(page.resumeSeq) } : undefined
    return {
      records: page.records.map(r.recordOf), head: r.headOf(page.head), member: r.memberOf(page.member), next, ...ownAnnotation(page), ...badgeIn(page),
      ...o.replies && { threads: threadsIn(page) },
    }
  }

  /** Yields the records of all pages of `historyPage`. */
  async *history(stream: string, user: string, options?: HistoryOptions): AsyncGenerator<r.StreamRecord, void, undefined> {
    const { limit = Infinity, ...first } = args.fields(options, historyChecks), checkPage = r.pagesChecker(stream)
    for (let left = limit, o: HistoryOptions | undefined = first; o && left > 0;) {
      const page: HistoryPage = await this.historyPage(stream, user, { ...o, limit: Math.min(left, 1000) })
      checkPage(page.head)
      yield* page.records
      left -= page.records.length
      o = page.next
    }
  }

  /** Returns one page of a user's conversations, the one with the newest `timeMs` first, and the user's totals. */
  async inboxPage(user: string, options?: InboxPageOptions): Promise<InboxPage> {
    const { signal, ...o } = args.fields(options,
      { ...inboxChecks, limit: args.positive, page: args.opaque, sync: args.flag, since: args.opaque, waitMs: args.count })
    const request = { user: args.text(user, 'user'), ...o }
    const page = await this.#caller.call(Service.method.inbox, request, { signal, waitMs: o.waitMs, onRangeWait: this.#onRangeWait })
    checkConfirmed(o.annotations, page)
    checkBadges(o.badges, page.withBadges)
    return {
      conversations: page.conversations.map((c) => timed({
        stream: r.textOf(c.stream), left: c.left, head: r.headOf(c.head), member: r.memberOf(c.member), unread: Number(c.unread),
        lastRecord: c.lastRecord && r.recordOf(c.lastRecord), ...ownAnnotation(c), ...badgeIn(c),
      })),
      total: page.total, totalUnread: Number(page.totalUnread), token: Buffer.from(page.token), at: page.at, sinceAt: page.sinceAt,
      ...page.withBadges && { totalBadge: page.totalBadge, totalMentions: page.totalMentions, totalReplies: page.totalReplies },
      next: page.nextPage.length > 0 ? { ...options, page: Buffer.from(page.nextPage), waitMs: 0 } : undefined,
    }
  }

  /** Yields the conversations of all pages of `inboxPage`. */
  async *inbox(user: string, options?: InboxOptions): AsyncGenerator<Conversation, void, undefined> {
    const { limit = Infinity, ...first } = args.fields(options, inboxChecks)
    for (let left = limit, o: InboxPageOptions | undefined = { ...first, limit: Math.min(limit, 1000) }; o && left > 0;) {
      const page: InboxPage = await this.inboxPage(user, o)
      yield* page.conversations.slice(0, left)
      left -= page.conversations.length
      o = page.next
    }
  }

  /**
   * Yields the updates that bring a device up to date, however long it was away. It advances `state` as the caller's loop
   * goes on, so the state is never ahead of the updates that were applied, and may be stored at any point. It reads many
   * conversations at a time, and yields the one with the newest record first.
   */
  sync(user: string, state: SyncState, options?: SyncOptions): AsyncGenerator<Update, void, undefined> {
    return sync({ inTurn: this, direct: this, shared: this.#caller.pool }, user, state, options)
  }

  /**
   * Yields what `sync` does, and then each change of the user's conversations as it happens: each record once and in its
   * conversation's order, and again for each edit or recall. `state` includes the update that is being yielded, so store
   * both together. Once it has begun, it reconnects by itself. A gateway calls it for each user who is connected to it:
   * the loops of one credential share their calls to a node, and a slow one delays no other.
   */
  followInbox(user: string, state: FollowState, options?: FollowOptions): AsyncGenerator<Update, void, undefined> {
    return followInbox(this.#caller, (onRangeWait) => new Conversations(this.#caller, onRangeWait), user, state, options)
  }

  /**
   * Appends history from another system, with its senders and times. No read cursor moves. The records must be ordered by
   * time. If the first is older than the stream's newest, or a time lies in the future, the error is a StreamConflictError.
   */
  async importRecords(stream: string, records: ImportedRecord[], options?: r.Expectations & args.WriteOptions): Promise<r.Appended> {
    const { signal, requestId = {}, ...expected } = args.fields(options, { ...r.expectations, ...writing })
    const append = { stream: r.streamName(stream), records: args.list(importedRecord)(records, 'records'), requestId, ...expected }
    const labelled = append.records.some(({ labels, quiet }) => labels ?? quiet) // an older node's Import would drop both
    return r.appendedOf(await this.#caller.call(labelled ? Service.method.importWithLabels : Service.method.import, { append }, { signal }))
  }

  /** Removes a user from all conversations, and redacts all that the user has sent. After an error, call it again. */
  async eraseUser(user: string, options?: args.CallOptions): Promise<{ conversations: number, records: number }> {
    const { signal } = args.fields(options, calling), total = { conversations: 0, records: 0 }
    let resumeToken: Uint8Array | undefined
    while (resumeToken?.length !== 0) {
      const step = await this.#caller.call(Service.method.eraseUser, { user: args.text(user, 'user'), resumeToken }, { signal, extraMs: 10_000 })
      total.conversations += step.conversations
      total.records += Number(step.records)
      resumeToken = step.resumeToken
    }
    return total
  }
}
