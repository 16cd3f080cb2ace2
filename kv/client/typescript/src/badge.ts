// The badge of a conversation, and the changes with which `followInbox` keeps it up to date.
import { status } from '@grpc/grpc-js'
import type { InboxChange } from './changes.js'
import { fromCode } from './errors.js'
import type * as pb from './gen/vipkv/v1/conversations_pb.js'
import { timeOf } from './pool.js'
import { type Head, type Member, recordOf, type StreamRecord } from './records.js'

const countMax = 100

/**
 * What a list of chats shows of a conversation. It leaves out the records that are quiet or hidden, or were recalled, redacted or
 * erased. Records are unread after the read cursor, and from the state's `unreadFrom` on. It covers the newest 10,000 unread
 * records, and for the preview the 1,000 before these.
 */
export class Badge {
  /** The unread records that can be read. It stops at 100. */
  readonly count: number
  /** The newest record that the member can read. */
  readonly preview: StreamRecord | undefined
  /** The number of the member's notices that are mentions. */
  readonly mentions: number
  /** The number of the other notices. */
  readonly replies: number
  /** Of the counted records, the newest first. */
  readonly #seqs: number[]
  /** The newest record that the badge knows of. */
  readonly #lastSeq: number

  /** @internal */
  constructor(seqs: number[] = [], lastSeq = 0, preview?: StreamRecord, { mentions, replies } = { mentions: 0, replies: 0 }) {
    this.count = seqs.length
    this.preview = preview
    this.mentions = mentions
    this.replies = replies
    this.#seqs = seqs
    this.#lastSeq = lastSeq
  }

  /** @internal Reports whether a change brings an older record into the badge, which only the cluster knows. */
  needsRead(change: InboxChange): boolean {
    return change.kind === 'redact' && (this.preview?.seq === change.record.seq || this.count === countMax && this.#seqs.includes(change.record.seq))
  }

  /** @internal Returns the badge after a change, which it may include already. `member` is from before the change, with the state after it. */
  after(change: InboxChange, member: Member, cursorStays: boolean): Badge {
    let seqs = this.#seqs, lastSeq = this.#lastSeq, { preview } = this, { readSeq } = member, marked = Boolean(member.state?.unreadFrom)
    if (change.kind === 'cursor') {
      readSeq = change.readSeq
    } else if (change.kind === 'truncate') {
      seqs = seqs.filter((seq) => seq >= change.floorSeq)
      if (preview && preview.seq < change.floorSeq) preview = undefined
    } else if (change.kind === 'redact') {
      seqs = seqs.filter((seq) => seq !== change.record.seq)
    } else if (change.kind === 'append' || change.kind === 'replace') {
      const { record } = change, readable = record.state !== 'redacted' && !record.quiet && !change.truncated && record.seq >= member.firstSeq
      if (change.kind === 'append') {
        if (readable && record.seq > lastSeq) [preview, seqs] = [record, [record.seq, ...seqs.slice(0, countMax - 1)]]
        if (record.sender === member.user && !cursorStays && change.version >= member.version) [readSeq, marked] = [Math.max(readSeq, record.seq), false]
        lastSeq = Math.max(lastSeq, record.seq)
      } else if (readable && preview?.seq === record.seq && record.version > preview.version) {
        preview = record
      }
    }
    if (marked) readSeq = 0 // the move of the cursor that ends the mark causes a read
    return new Badge(seqs.filter((seq) => seq > readSeq), lastSeq, preview, this)
  }

  /** @internal */
  looksLike(other: Badge | undefined): boolean {
    return this.count === other?.count && this.mentions === other.mentions && this.replies === other.replies &&
      this.preview?.seq === other.preview?.seq && this.preview?.version === other.preview?.version
  }
}

/** @internal */
export function badgeIn({ badge, head }: pb.Conversation | pb.HistoryResponse): { badge?: Badge } {
  if (!badge) return {}
  const lastSeq = Number(head?.lastSeq ?? 0)
  const seqs = badge.seqs.length > 0 ? badge.seqs.map(Number) : Array.from({ length: Math.min(badge.count, countMax) }, (_, i) => lastSeq - i)
  return { badge: new Badge(seqs, lastSeq, badge.preview && recordOf(badge.preview), badge) }
}

/** @internal */
export function checkBadges(asked: boolean | undefined, confirmed: boolean): void {
  if (asked && !confirmed) throw fromCode(status.FAILED_PRECONDITION, "a node's release is too old for badges: upgrade all nodes")
}

/** @internal Returns a conversation with its `timeMs`. */
export function timed<T extends { head: Head, badge?: Badge | undefined }>(c: T): T & { timeMs: number } {
  return { ...c, timeMs: c.badge?.preview?.timeMs ?? c.head.lastOriginalMs ?? timeOf(c.head.lastVersion) }
}
