// The private state of a member: how callers change it, how reads return it, and when a device must read it again.
import * as args from './args.js'
import type { InboxChange } from './changes.js'
import { invalid } from './errors.js'
import type * as pb from './gen/vipkv/v1/member_state_pb.js'

/** The records from `first` to `last`, both included. */
export interface SeqRange {
  first: number
  last: number
}

/**
 * Says that a record has notified a member. It ends when the record is recalled, truncated or hidden. Otherwise it ends when
 * the read cursor reaches it, or in a thread with `markThreadRead` or the member's own reply.
 */
export interface Notice {
  seq: number
  /** Of the record's thread, or 0. */
  root: number
  /** Otherwise it is a reply in a thread that the member follows. */
  mention: boolean
}

/** The private part of a membership. No other user's token can read it. It ends with the membership. */
export interface MemberState {
  /** The conversation is left out of `totalBadge`. Its notices still count. */
  muted: boolean
  /** If not 0, the badge counts from this record on. The mark ends when the cursor moves, and with a `markRead` of at least this number. */
  unreadFrom: number
  /** The records that the member has deleted for itself, in ascending order. Histories, inboxes and badges leave them out. */
  hidden: SeqRange[]
  /** For the application, such as a draft. */
  data: Buffer
  /** The commit timestamp of the last `setState`, or 0n. */
  version: bigint
  /** The unread mentions and replies, in ascending order. A member keeps 100 in each conversation, and loses replies first. */
  notices: Notice[]
  /** The commit timestamp of the last write to the state, also by a notice. */
  changed: bigint
  /** The timestamp at which this state first hid a record, if it has. Devices use it to notice that hidden records are visible again. */
  hiddenSince?: bigint
}

/** What is left out stays as it is. */
export interface StateChange extends args.WriteOptions {
  muted?: boolean | undefined
  /** Marks the conversation as unread from this record on, and 0 ends the mark. Infinity stands for the last record. */
  unreadFrom?: number | undefined
  /** Deletes records for this member, for good. `last` may be Infinity. A member may have 1,000 separate ranges. */
  hide?: (number | SeqRange)[] | undefined
  /** At most 1 KiB. An empty value deletes it. */
  data?: args.Data | undefined
  /** Write only if the state has this version. `0n`: it has never been set. */
  ifVersion?: bigint | undefined
  /** The `head.epoch` in which the numbers were read. If the stream has another one, the error is a StreamConflictError. */
  expectEpoch?: Uint8Array | undefined
}

/** Reports whether a member has deleted a record for itself. */
export function isHidden(member: { state?: MemberState | undefined }, seq: number): boolean {
  return member.state?.hidden.some(({ first, last }) => first <= seq && seq <= last) ?? false
}

/** @internal Checks a record's number, for which Infinity stands for the last one. */
export function seqOrLast(value: unknown, name: string): bigint {
  return args.wide(value === Infinity ? Number.MAX_SAFE_INTEGER : value, name)
}

function range(value: unknown, name: string): { first: bigint, last: bigint } {
  if (typeof value !== 'object') return { first: args.wide(value, name), last: args.wide(value, name) }
  const { first, last } = args.fields(value, { first: args.wide, last: seqOrLast }, name)
  return { first: args.required(first, `${name}.first`), last: args.required(last, `${name}.last`) }
}

const changeChecks = {
  muted: args.flag, unreadFrom: seqOrLast, hide: args.list(range), data: args.data, ifVersion: args.versionOrZero, expectEpoch: args.opaque,
  signal: args.signal, requestId: args.requestId,
}

/** @internal */
export function checkedChange(change: StateChange): args.Checked<typeof changeChecks> {
  const checked = args.fields(args.required(change, 'change'), changeChecks, 'change')
  if ('ifVersion' in change && change.ifVersion === undefined) {
    throw invalid('change.ifVersion', 'is undefined; leave it out to write in any case, or use 0n if the state must never have been set')
  }
  return checked
}

/** @internal */
export function stateOf({ muted, unreadFrom, hidden, data, version, notices, changed, hiddenSince }: pb.MemberState): MemberState {
  return {
    muted, unreadFrom: Number(unreadFrom), hidden: hidden.map(({ first, last }) => ({ first: Number(first), last: Number(last) })),
    data: Buffer.from(data), version, notices: notices.map(({ seq, root, mention }) => ({ seq: Number(seq), root: Number(root), mention })), changed,
    ...hiddenSince !== 0n && { hiddenSince },
  }
}

/** @internal Reports whether a change makes a device read the state again; see WatchTarget.inbox in watch.proto. */
export function isOutdated(state: MemberState | undefined, change: InboxChange): boolean {
  if (!state) return change.kind === 'state'
  switch (change.kind) {
    case 'state': return change.version > state.changed
    case 'cursor': return state.unreadFrom !== 0 || state.notices.some(({ seq, root }) => root === 0 && seq <= change.readSeq)
    case 'redact': return state.notices.some(({ seq }) => seq === change.record.seq)
    case 'truncate': return Math.min(state.notices[0]?.seq ?? Infinity, state.hidden[0]?.last ?? Infinity) < change.floorSeq
    default: return false
  }
}

/** @internal Compares two states of one membership. Between two writes, a state can only lose its mark, notices and ranges. */
export function sameState(a: MemberState | undefined, b: MemberState | undefined): boolean {
  return a?.changed === b?.changed && a?.unreadFrom === b?.unreadFrom && a?.notices.length === b?.notices.length && a?.hidden.length === b?.hidden.length
}
