import { create } from '@bufbuild/protobuf'
import { type Annotation, annotationOf } from './annotations.js'
import * as args from './args.js'
import type { Caller } from './caller.js'
import { GapError, invalid } from './errors.js'
import * as pb from './gen/vipkv/v1/watch_pb.js'
import { explicitRange, type Span, spanChecks } from './reads.js'
import { type Member, memberOf, recordOf, streamName, type StreamRecord, textOf } from './records.js'

/** What a watch looks at: a span of keys, one stream, or the streams whose names have a prefix. */
export type Target = Span | ({ stream: string } | { streamPrefix: string }) & {
  /** Also deliver changes of the kind 'member'. */
  members?: boolean | undefined
  /** Also deliver changes of the kind 'cursor'. */
  cursors?: boolean | undefined
}

/** A target that also delivers changes of the kind 'annotation'. */
export type AnnotatedTarget = Target & ({ stream: string } | { streamPrefix: string }) & { annotations: boolean }

/** One change. `version` is its commit timestamp. The expiry of a key is no change. */
export type Change = { version: bigint } & (
  | { kind: 'put', key: Buffer, value: Buffer, expiresMs: number | undefined }
  | { kind: 'delete', key: Buffer }
  /** The record has no body if it has been redacted or truncated since. */
  | { kind: 'append' | 'replace' | 'redact', stream: string, record: StreamRecord, truncated: boolean }
  | { kind: 'truncate' | 'deleteStream', stream: string, floorSeq: number }
  | { kind: 'retain', stream: string, keepMs: number }
  | { kind: 'member', stream: string, member: Member, removed: boolean, erased: boolean }
  | { kind: 'cursor', stream: string, user: string, readSeq: number }
  /** From a newer cluster. */
  | { kind: 'unknown', key: Buffer }
)

/** A change of an AnnotatedTarget. An annotation has no value if it was deleted, or if its record has been truncated since. */
export type AnyChange = Change | { kind: 'annotation', version: bigint, stream: string, annotation: Annotation, deleted: boolean, truncated: boolean }

/** @internal The watch of an inbox also says when the user's private state has changed. */
export type InboxChange = AnyChange | { kind: 'state', version: bigint, stream: string }

/** A Batch or a ChangesPage of an AnnotatedTarget. */
export type WithAnnotations<B extends Batch> = Omit<B, 'changes'> & { changes: AnyChange[] }

/** The versions of a key and the appends to a stream are in order. There is no order across keys or streams. */
export interface Batch {
  /** May be empty. */
  changes: Change[]
  /** Continues after this batch, for as long as the tenant's history lasts. */
  token: Buffer
  /** No later batch has a change at or below this timestamp. 0n until the initial state is complete. */
  resolved: bigint
}

export interface WatchOptions extends args.CallOptions {
  /** Continue after an earlier batch of the same target. If it is too old, the error is a GapError. Default: begin now. */
  token?: Uint8Array | undefined
  /** Without a token: first deliver each key as a put, or each record as an append. */
  initialState?: boolean | undefined
  /** Leave values and bodies empty. */
  keysOnly?: boolean | undefined
}

export interface ChangesOptions extends WatchOptions {
  /** The most changes. Default: 1,000; at most 10,000. */
  limit?: number | undefined
  /** If there is no change, wait this long for one; at most 30 s. */
  waitMs?: number | undefined
  /** After a gap, return an empty batch whose token leads to all that exists and was written since the old token. */
  resync?: boolean | undefined
}

export interface ChangesPage extends Batch {
  /** The batch ends before the present. */
  more: boolean
  /** The gap that `resync` has passed over. */
  resynced: GapError | undefined
  /** The timestamp of a promotion, if the token was a consumer's from before it. */
  branchedAt?: bigint | undefined
}

/** @internal */
export const watchChecks = { token: args.opaque, initialState: args.flag, keysOnly: args.flag, signal: args.signal }

/** @internal */
export function targetOf(given: unknown): pb.WatchTarget {
  const { stream, streamPrefix, members, cursors, annotations, ...span } = args.fields(given,
    { ...spanChecks, stream: streamName, streamPrefix: streamName, members: args.flag, cursors: args.flag, annotations: args.flag }, 'target')
  if ([stream, streamPrefix, span.prefix ?? span.start ?? span.end].filter(Boolean).length !== 1) {
    throw invalid('target', 'needs either a span of keys (prefix, start, end), or stream, or streamPrefix')
  }
  const target = create(pb.WatchTargetSchema, { members, cursors, annotations })
  if (stream) {
    target.kind = { case: 'stream', value: stream }
  } else if (streamPrefix) {
    target.kind = { case: 'streamPrefix', value: streamPrefix }
  } else if (span.prefix && !span.start && !span.end) {
    target.kind = { case: 'keyPrefix', value: span.prefix }
  } else {
    const range = explicitRange(span)
    if (!range) throw invalid('target', 'is an empty span')
    target.kind = { case: 'keys', value: create(pb.KeySpanSchema, range) }
  }
  return target
}

/** @internal */
export function changeOf(c: pb.Change): AnyChange {
  const { version } = c, stream = () => textOf(c.key)
  const edit = (kind: 'append' | 'replace' | 'redact'): Change =>
    ({ kind, version, stream: stream(), record: recordOf(args.required(c.record, 'the record of a change')), truncated: c.truncated })
  switch (c.kind) {
    case pb.ChangeKind.PUT:
      return { kind: 'put', version, key: Buffer.from(c.key), value: Buffer.from(c.value), expiresMs: c.expiresMs ? Number(c.expiresMs) : undefined }
    case pb.ChangeKind.DELETE: return { kind: 'delete', version, key: Buffer.from(c.key) }
    case pb.ChangeKind.APPEND: return edit('append')
    case pb.ChangeKind.REPLACE: return edit('replace')
    case pb.ChangeKind.REDACT: return edit('redact')
    case pb.ChangeKind.TRUNCATE: return { kind: 'truncate', version, stream: stream(), floorSeq: Number(c.floorSeq) }
    case pb.ChangeKind.DELETE_STREAM: return { kind: 'deleteStream', version, stream: stream(), floorSeq: Number(c.floorSeq) }
    case pb.ChangeKind.RETAIN: return { kind: 'retain', version, stream: stream(), keepMs: Number(c.keepMs) }
    case pb.ChangeKind.MEMBER: return { kind: 'member', version, stream: stream(), member: memberOf(c.member), removed: c.removed, erased: c.erased }
    case pb.ChangeKind.CURSOR: return { kind: 'cursor', version, stream: stream(), user: c.member?.user ?? '', readSeq: Number(c.member?.readSeq ?? 0) }
    case pb.ChangeKind.ANNOTATION: {
      const { seq, user, value, deleted } = args.required(c.annotation, 'the annotation of a change')
      return { kind: 'annotation', version, stream: stream(), annotation: annotationOf(seq, { user, value, version }), deleted, truncated: c.truncated }
    }
    default: return { kind: 'unknown', version, key: Buffer.from(c.key) }
  }
}

/** @internal */
export function inboxChangeOf(c: pb.Change): InboxChange {
  return c.kind === pb.ChangeKind.STATE ? { kind: 'state', version: c.version, stream: textOf(c.key) } : changeOf(c)
}

/** @internal */
export async function readChanges(caller: Caller, target: pb.WatchTarget, options: ChangesOptions | undefined): Promise<WithAnnotations<ChangesPage>> {
  const { signal, ...o } = args.fields(options, { ...watchChecks, limit: args.positive, waitMs: args.count, resync: args.flag })
  // Fix the start first, or a retry would skip the changes since the first attempt.
  if (o.waitMs && !o.token?.length && !o.initialState) o.token = (await readChanges(caller, target, { signal })).token
  const page = await caller.call(pb.Watch.method.changes, { target, ...o }, { signal, waitMs: o.waitMs })
  return {
    changes: page.changes.map(changeOf), token: Buffer.from(page.token), resolved: page.resolved, more: page.more,
    resynced: page.resynced && new GapError(page.resynced.reason),
    ...page.branchedAt > 0n && { branchedAt: page.branchedAt },
  }
}
