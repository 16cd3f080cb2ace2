// Records, heads and members, as callers give and get them.
import { create } from '@bufbuild/protobuf'
import { type Annotation, annotationOf } from './annotations.js'
import * as args from './args.js'
import { StreamConflictError } from './errors.js'
import type * as conversations from './gen/vipkv/v1/conversations_pb.js'
import * as pb from './gen/vipkv/v1/streams_pb.js'
import { type MemberState, stateOf } from './member-state.js'
import { timeOf } from './pool.js'
import { labelled } from './threads.js'

/** A record to append: its body alone, or an object. */
export type NewRecord = args.Data | {
  body: args.Data
  /** If a record with this id is appended to the stream again within 10 minutes, it is stored once. At most 256 bytes. */
  clientId?: string | undefined
  /** When the client id was made. With it, a record that is too old to be recognised is refused instead of doubled. */
  clientIdMs?: number | undefined
}

export interface StreamRecord {
  /** From 1, without gaps. */
  seq: number
  body: Buffer
  clientId: string
  /** The user who has sent it to a conversation; otherwise empty. */
  sender: string
  state: 'appended' | 'replaced' | 'redacted'
  /** The commit timestamp of its latest change. */
  version: bigint
  /** When it was appended, in milliseconds since 1970. */
  appendedMs: number
  /** The time to show: its original time if it was imported with one, and otherwise appendedMs. */
  timeMs: number
  /** If it has any. A redacted record keeps only that of its thread. */
  labels?: string[]
  /** If it is a reply: the number of the record to which it replies. */
  root?: number
  /** Present and true if it counts in no badge, and is no preview. */
  quiet?: boolean
  /** From reads with the option `annotations`, if the record ever had any. Ordered by user, so the application's comes first. */
  annotations?: Annotation[]
  /** With `annotations`: the version of their newest change, which may be a deletion. */
  annotationsVersion?: bigint
}

/** The state of a stream. */
export interface Head {
  exists: boolean
  lastSeq: number
  /** The first number that can be read. */
  floorSeq: number
  /** Differs from that of earlier streams with this name. */
  epoch: Buffer
  lastVersion: bigint
  /** How long records are kept; 0: forever; undefined: as long as the tenant's default says. */
  keepMs: number | undefined
  members: number
  /** From reads with the option `annotations`: the version of a recent deletion of the stream's own one. */
  annotationDeleted?: bigint | undefined
  /** From the calls on inboxes and from `historyPage`: the original time of the newest record, if it was imported with one. */
  lastOriginalMs?: number | undefined
}

export interface Expectations {
  /** Append only if this is the stream's last number. */
  expectLastSeq?: number | undefined
  /** Append only if the stream has this epoch. */
  expectEpoch?: Uint8Array | undefined
}

/** The records for one stream in a commit or in `appendMany`. */
export interface Append extends Expectations {
  stream: string
  records: NewRecord[]
}

export interface Appended {
  firstSeq: number
  lastSeq: number
  epoch: Buffer
  version: bigint
  /** The stream had the records already. */
  duplicate: boolean
}

export interface Member {
  user: string
  /** The first record that the member may see. */
  firstSeq: number
  readOnly: boolean
  data: Buffer
  /** The last record that the member has read. */
  readSeq: number
  version: bigint
  /** Only in the user's own inbox and history, and from `members` with `states`. It is absent until the first `setState` or notice. */
  state?: MemberState | undefined
}

/** @internal */
export const expectations = { expectLastSeq: args.wide, expectEpoch: args.opaque }

/** @internal */
export function streamName(value: unknown, name = 'stream'): Buffer {
  return Buffer.from(args.text(value, name))
}

/** @internal */
export function newRecord(value: unknown, name: string): pb.Record {
  if (typeof value !== 'object' || value instanceof Uint8Array) return create(pb.RecordSchema, { body: args.data(value, name) })
  const r = args.fields(value, { body: args.data, clientId: args.text, clientIdMs: args.wide }, name)
  return create(pb.RecordSchema, { ...r, body: args.required(r.body, `${name}.body`) })
}

/** @internal */
export function newRecords(value: unknown): pb.Record[] {
  return Array.isArray(value) ? args.list(newRecord)(value, 'records') : [newRecord(value, 'record')]
}

/** @internal */
export function newAppend(value: unknown, name: string): pb.AppendRequest {
  const a = args.fields(value, { stream: streamName, records: args.list(newRecord), ...expectations }, name)
  return create(pb.AppendRequestSchema, { ...a, stream: args.required(a.stream, `${name}.stream`), records: args.required(a.records, `${name}.records`) })
}

/** @internal */
export function recordOf(r: pb.Record): StreamRecord {
  const appendedMs = timeOf(r.appendedVersion || r.version)
  const record: StreamRecord = {
    seq: Number(r.seq), body: Buffer.from(r.body), clientId: r.clientId, sender: r.sender,
    state: (['appended', 'replaced', 'redacted'] as const)[r.state], version: r.version, appendedMs, timeMs: Number(r.timeMs) || appendedMs,
  }
  if (r.labels) Object.assign(record, labelled(r.labels.items))
  if (r.quiet) record.quiet = true
  if (!r.annotations) return record
  return { ...record, annotations: r.annotations.items.map((a) => annotationOf(r.seq, a)), annotationsVersion: r.annotations.version }
}

/** @internal */
export function headOf(h = create(pb.HeadResponseSchema)): Head {
  return {
    exists: h.exists, lastSeq: Number(h.lastSeq), floorSeq: Number(h.floorSeq), epoch: Buffer.from(h.epoch),
    lastVersion: h.lastVersion, keepMs: h.keepSet || h.keepMs > 0n ? Number(h.keepMs) : undefined, members: h.members,
    ...h.annotationDeleted > 0n && { annotationDeleted: h.annotationDeleted },
    ...h.lastTimeMs > 0n && { lastOriginalMs: Number(h.lastTimeMs) },
  }
}

/** @internal */
export function appendedOf({ firstSeq, lastSeq, epoch, version, duplicate }: pb.AppendResponse): Appended {
  return { firstSeq: Number(firstSeq), lastSeq: Number(lastSeq), epoch: Buffer.from(epoch), version, duplicate }
}

/** @internal */
export function memberOf(m: conversations.Member | undefined): Member {
  return {
    user: m?.user ?? '', firstSeq: Number(m?.firstSeq ?? 0), readOnly: m?.readOnly ?? false, data: Buffer.from(m?.data ?? []),
    readSeq: Number(m?.readSeq ?? 0), version: m?.version ?? 0n, ...m?.state && { state: stateOf(m.state) },
  }
}

/** @internal */
export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString()
}

/** @internal Takes the number and the version from a record that was read or sent. */
export function recordRef(record: { seq: number, version: bigint } | undefined): { seq: bigint, ifVersion: bigint } {
  return { seq: args.wide(record?.seq, 'record.seq'), ifVersion: args.version(record?.version, 'record.version') }
}

/** The option of the calls that name records by their numbers. */
export interface EpochOptions {
  /** The `head.epoch` in which the numbers were read. If the stream has another one, the error is a StreamConflictError. */
  expectEpoch?: Uint8Array | undefined
}

/** @internal Returns a function that throws if a page does not continue the earlier ones. A deletion only ends the iteration. */
export function pagesChecker(stream: string): (head: Head) => void {
  let first: Buffer | undefined
  return ({ exists, epoch, lastSeq }) => {
    if (!exists || epoch.equals(first ??= epoch)) return
    throw Object.assign(new StreamConflictError('the stream has got another epoch between two pages; read it again'),
      { stream: streamName(stream), lastSeq, epoch, duplicateSeq: 0 })
  }
}
