// Threads, which are labels, and the filters of a history.
import { status } from '@grpc/grpc-js'
import * as args from './args.js'
import { fromCode, invalid } from './errors.js'
import type * as pb from './gen/vipkv/v1/conversations_pb.js'
import type { StreamRecord } from './records.js'

const threadPrefix = 'thread:'

/** Returns the label that makes a message a reply to the record `root`. A reply is usually quiet. */
export function threadLabel(root: number): string {
  return `${threadPrefix}${args.between(1, Number.MAX_SAFE_INTEGER)(root, 'root')}`
}

/** Counts the replies to a record. */
export interface Thread {
  root: number
  /** Without those that were recalled, redacted or erased. */
  replies: number
  /** Of the newest counted reply; 0 if there is none. */
  lastReplySeq: number
  lastReplyMs: number
  /** The greatest version of the replies, including the redacted ones. A watch's changes up to it are counted already. */
  version: bigint
  /** There may be more replies, because the call has read 200,000 records for its threads. */
  atLeast: boolean
}

/** The part of an update that `applyThreads` needs. */
interface ThreadChanges {
  left: boolean
  reset: boolean
  head: { floorSeq: number }
  member: { firstSeq: number }
  records: StreamRecord[]
  threads?: Map<number, Thread> | undefined
}

/**
 * Applies an update to a device's copy of the threads of its conversation, which needs the option `replies`. It is exact for the
 * roots that the device has got from updates. When the device loads older records with `historyPage`, it must store their threads.
 */
export function applyThreads({ left, reset, head, member, records, threads }: ThreadChanges, byRoot: Map<number, Thread>): void {
  if (left || reset) byRoot.clear()
  if (head.floorSeq > 1) for (const root of byRoot.keys()) if (root < head.floorSeq) byRoot.delete(root)
  threads?.forEach((thread, root) => byRoot.set(root, thread))
  for (const { root = 0, seq, state, version, timeMs } of records) { // a reply that arrives live comes without its thread
    if (root < Math.max(head.floorSeq, member.firstSeq, 1) || state === 'redacted') continue
    const old = byRoot.get(root) ?? { root, replies: 0, lastReplySeq: 0, version: 0n, atLeast: false }
    if (seq > old.lastReplySeq && version > old.version) byRoot.set(root, { ...old, replies: old.replies + 1, lastReplySeq: seq, lastReplyMs: timeMs })
  }
}

/**
 * Selects the records that meet all conditions. The times and a thread's label lead directly to their records. For the other
 * conditions, a page reads up to 100,000 records, and may be empty although more follow. With `changedAfter`, redacted records
 * are returned whatever `label` and `sender` say, because they may have lost both.
 */
export interface HistoryFilter {
  label?: string | undefined
  sender?: string | undefined
  /** The record's `timeMs` is at or after this time. */
  sinceMs?: number | undefined
  /** The record's `timeMs` is before this time. */
  untilMs?: number | undefined
  /** Leave out the quiet records that belong to a thread. */
  hideReplies?: boolean | undefined
}

/** The cluster takes an empty text for no condition, and would return all records. */
function filterText(value: unknown, name: string): string {
  if (value === '') throw invalid(name, 'must not be empty; leave it out to select all records')
  return args.text(value, name)
}

/** @internal */
export const filterChecks = { label: filterText, sender: filterText, sinceMs: args.natural, untilMs: args.natural, hideReplies: args.flag }

/** @internal Returns undefined if the filter selects all records. */
export function filterMessage({ label = '', sender = '', sinceMs = 0, untilMs, hideReplies = false }: HistoryFilter): Omit<pb.HistoryFilter, '$typeName'> | undefined {
  if (!label && !sender && !sinceMs && untilMs === undefined && !hideReplies) return undefined
  // 0 would be no bound, and no record is older than 1 ms.
  return { label, sender, sinceMs: BigInt(sinceMs), beforeMs: BigInt(untilMs === undefined ? 0 : Math.max(1, untilMs)), hideReplies }
}

/** @internal Throws if a node has ignored a filter or the option `replies`. */
export function checkFiltered(asked: boolean | undefined, { withFilter }: pb.HistoryResponse): void {
  if (asked && !withFilter) throw fromCode(status.FAILED_PRECONDITION, "a node's release is too old for filters and threads: upgrade all nodes")
}

/** @internal */
export function threadsIn({ threads }: pb.HistoryResponse): Map<number, Thread> {
  return new Map(threads.map(({ root, replies, lastReplySeq, lastReplyMs, version, atLeast }) =>
    [Number(root), { root: Number(root), replies, lastReplySeq: Number(lastReplySeq), lastReplyMs: Number(lastReplyMs), version, atLeast }]))
}

/** @internal Returns the fields of a record that has these labels. */
export function labelled(labels: string[]): { labels: string[], root?: number } {
  const thread = labels.find((label) => label.startsWith(threadPrefix))
  return thread ? { labels, root: Number(thread.slice(threadPrefix.length)) } : { labels }
}
