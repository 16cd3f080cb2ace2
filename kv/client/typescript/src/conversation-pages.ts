// The pages of a history and of an inbox, which the calls on conversations return and a sync reads.
import type { Annotation } from './annotations.js'
import type * as args from './args.js'
import type { Badge } from './badge.js'
import type * as r from './records.js'
import type { RecordsOptions } from './streams.js'
import type { HistoryFilter, Thread } from './threads.js'

export interface HistoryOptions extends RecordsOptions, HistoryFilter {
  /** Only records that were sent, edited or recalled after this timestamp, or with `annotations` annotated. It cannot be combined with `reverse`. */
  changedAfter?: bigint | undefined
  /** Also return the member's badge with each page. */
  badge?: boolean | undefined
}

export interface HistoryPageOptions extends HistoryOptions {
  /** Also return `threads`. A page then has at most 1,000 records. */
  replies?: boolean | undefined
}

export interface HistoryPage {
  records: r.StreamRecord[]
  head: r.Head
  member: r.Member
  /** The options for the next page, if there may be one. */
  next: HistoryPageOptions | undefined
  /**
   * With the option `replies`, by root: the threads of the page's records that have or had replies. With `changedAfter`, also
   * those in which a reply has changed, even if the filter hides that reply.
   */
  threads?: Map<number, Thread> | undefined
  /** With the option `badge`. */
  badge?: Badge | undefined
  /** With the option `annotations`: that of the conversation itself, if it has one. */
  annotation?: Annotation | undefined
}

/** An entry of a user's inbox. */
export interface Conversation {
  stream: string
  /** Only in a sync: the user is no member any more, and the other fields are empty. */
  left: boolean
  head: r.Head
  member: r.Member
  /** The records after the read cursor, recalled ones included. */
  unread: number
  /** With the option `badges`. */
  badge?: Badge | undefined
  /** The time by which an inbox is ordered: that of the badge's preview, or else that of the newest record. */
  timeMs: number
  /** With the option `lastRecords`. */
  lastRecord?: r.StreamRecord | undefined
  /** With the option `annotations`: that of the conversation itself, if it has one. */
  annotation?: Annotation | undefined
}

export interface InboxOptions extends args.CallOptions {
  /** The most conversations. A page has 100 by default, and at most 10,000. An iterator has no limit by default. */
  limit?: number | undefined
  lastRecords?: boolean | undefined
  /** Also return a count and a preview without quiet, hidden, recalled, redacted and erased records, and count the notices. */
  badges?: boolean | undefined
  /** Also return each conversation's own annotation, such as its title. */
  annotations?: boolean | undefined
}

/** `sync` uses the last three for you. */
export interface InboxPageOptions extends InboxOptions {
  /** Where to continue, as in `InboxPage.next`. */
  page?: Uint8Array | undefined
  /** Return a token. */
  sync?: boolean | undefined
  /** A token: return only the conversations that have changed since. */
  since?: Uint8Array | undefined
  /** With `since`: if nothing has changed, wait this long for a change; at most 30 s. */
  waitMs?: number | undefined
}

export interface InboxPage {
  conversations: Conversation[]
  /** The number of all the user's conversations. */
  total: number
  totalUnread: number
  /** With the option `badges`: the sum of the counts of all the user's conversations that are not muted. */
  totalBadge?: number | undefined
  /** With the option `badges`: the sums of `Badge.mentions` and `Badge.replies` over all conversations, muted or not. */
  totalMentions?: number | undefined
  totalReplies?: number | undefined
  /** The options for the next page, if there is one. */
  next: InboxPageOptions | undefined
  token: Buffer
  /** A timestamp from before the first page was read. */
  at: bigint
  /** With `since`: the `at` of that token. */
  sinceAt: bigint
}

/** @internal */
export interface Reads {
  inboxPage: (user: string, options?: InboxPageOptions) => Promise<InboxPage>
  historyPage: (stream: string, user: string, options?: HistoryPageOptions) => Promise<HistoryPage>
}
