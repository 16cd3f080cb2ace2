import type { Annotation } from './annotations.js'
import * as args from './args.js'
import { invalid } from './errors.js'
import type { MemberState } from './member-state.js'
import type { Head, Member } from './records.js'

/** @internal How far a device's copy of one conversation has got. */
export interface Position {
  epoch: Buffer
  firstSeq: number
  changedAfter: bigint
  annotations: boolean
  hiddenSince: bigint
}

/** The value for one stream under `conversations` in the JSON of a SyncState. */
export interface SyncPosition {
  epoch: string
  first_seq: number
  changed_after: string
  /** The copy was loaded with the option `annotations`. */
  annotations?: boolean
  /** That of the private state whose hidden records the copy lacks. */
  hidden_since?: string
}

/** @internal */
export function stored(p: Position): SyncPosition {
  return {
    epoch: p.epoch.toString('base64'), first_seq: p.firstSeq, changed_after: String(p.changedAfter), ...p.annotations && { annotations: true },
    ...p.hiddenSince !== 0n && { hidden_since: String(p.hiddenSince) },
  }
}

/** @internal Reports whether the records that the copy lacks because they were hidden still are. */
export function stillHidden(p: Position, member: Member): boolean {
  return p.hiddenSince === 0n || p.hiddenSince === member.state?.hiddenSince
}

/** @internal Returns the position of a copy that lacks the records which the member has hidden. */
export function hiding(p: Position, member: Member): Position {
  return { ...p, hiddenSince: member.state?.hiddenSince ?? 0n }
}

/** @internal Returns the position with a changedAfter of at least `at`. */
export function raised(p: Position, at: bigint): Position {
  return at > p.changedAfter ? { ...p, changedAfter: at } : p
}

/** @internal The copy must be loaded anew. */
export const nowhere: Position = { epoch: Buffer.alloc(0), firstSeq: 0, changedAfter: 0n, annotations: false, hiddenSince: 0n }

/** @internal */
export function positionOf(head: Head, member: Member, changedAfter: bigint, annotations = false): Position {
  return { epoch: head.epoch, firstSeq: member.firstSeq, changedAfter, annotations, hiddenSince: member.state?.hiddenSince ?? 0n }
}

/** @internal What `followInbox` knows of a conversation, besides its position. */
export interface Delivered {
  head: Head
  member: Member
  /** The greatest number that was yielded. */
  lastSeq: number
  /** By number: the versions that were yielded above the position's changedAfter. */
  edits: Map<number, bigint>
  /** That of the conversation itself. */
  annotation: Annotation | undefined
}

type Fields = Record<string, unknown>

function bytesIn(value: unknown): Buffer {
  return Buffer.from(value === null ? '' : args.text(value, 'bytes'), 'base64')
}

function versionIn(value: unknown): bigint {
  return args.versionOrZero(BigInt(args.text(value, 'a version')), 'a version')
}

function numberIn(value: unknown): number {
  return args.natural(value, 'a number')
}

function stateIn(s: Fields): MemberState {
  return {
    muted: args.flag(s.muted, 'muted'), unreadFrom: numberIn(s.unread_from), data: bytesIn(s.data), version: versionIn(s.version),
    hidden: (s.hidden as Fields[]).map(({ first, last }) => ({ first: numberIn(first), last: numberIn(last) })),
    notices: (s.notices as Fields[]).map(({ seq, root, mention }) => ({ seq: numberIn(seq), root: numberIn(root), mention: args.flag(mention, 'mention') })),
    changed: versionIn(s.changed), ...s.hidden_since !== undefined && { hiddenSince: versionIn(s.hidden_since) },
  }
}

function storedState({ muted, unreadFrom, hidden, data, version, notices, changed, hiddenSince }: MemberState): Fields {
  return {
    muted, unread_from: unreadFrom, hidden, data: data.toString('base64'), version: String(version), notices, changed: String(changed),
    ...hiddenSince !== undefined && { hidden_since: String(hiddenSince) },
  }
}

function parseInto<T extends SyncState>(state: T, json: string): T {
  try {
    state.load(JSON.parse(json) as Fields)
  } catch (err) {
    throw invalid('json', `is not a stored ${state.constructor.name}: ${(err as Error).message}`)
  }
  return state
}

/** How far a device's copy has got. Store it with JSON.stringify. It never expires, and all SDKs have the same format. */
export class SyncState {
  /** @internal */
  token: Buffer = Buffer.alloc(0)
  /** @internal */
  readonly positions = new Map<string, Position>()

  static parse(json: string): SyncState {
    return parseInto(new SyncState(), json)
  }

  /** @internal */
  load({ token, conversations }: Fields): void {
    this.token = bytesIn(token)
    for (const [stream, p] of Object.entries(conversations === null ? {} : conversations as Record<string, Fields>)) {
      this.positions.set(stream, {
        epoch: bytesIn(p.epoch), firstSeq: numberIn(p.first_seq), changedAfter: versionIn(p.changed_after),
        annotations: args.flag(p.annotations ?? false, 'annotations'), hiddenSince: versionIn(p.hidden_since ?? '0'),
      })
    }
  }

  /** @internal Returns the conversations that must be loaded anew, even if they have not changed since the token. */
  outdated(annotations = false): Set<string> {
    return new Set([...this.positions].filter(([, p]) => p.epoch.length === 0 || p.annotations !== annotations).map(([stream]) => stream))
  }

  toJSON(): object {
    return {
      token: this.token.toString('base64'),
      conversations: Object.fromEntries([...this.positions].map(([stream, p]) => [stream, stored(p)])),
    }
  }
}

/**
 * How far `followInbox` has got for one user. Store it with JSON.stringify. A stored SyncState, or a state from the Go SDK,
 * can take its place: that loses nothing, but may repeat records. It includes the user's private states, such as drafts.
 */
export class FollowState extends SyncState {
  /** @internal */
  readonly delivered = new Map<string, Delivered>()

  static override parse(json: string): FollowState {
    return parseInto(new FollowState(), json)
  }

  /** @internal */
  override load(fields: Fields): void {
    super.load(fields)
    for (const [stream, d] of Object.entries((fields.followed ?? {}) as Record<string, Fields>)) {
      const h = d.head as Fields, m = d.member as Fields, a = d.annotation as Fields | undefined
      this.delivered.set(stream, {
        head: {
          exists: true, lastSeq: numberIn(h.last_seq), floorSeq: numberIn(h.floor_seq), epoch: bytesIn(h.epoch),
          lastVersion: versionIn(h.last_version), keepMs: h.keep_ms === null ? undefined : numberIn(h.keep_ms), members: numberIn(h.members),
          ...h.last_original_ms !== undefined && { lastOriginalMs: numberIn(h.last_original_ms) },
        },
        member: {
          user: args.text(m.user, 'user'), firstSeq: numberIn(m.first_seq), readOnly: args.flag(m.read_only, 'read_only'),
          data: bytesIn(m.data), readSeq: numberIn(m.read_seq), version: versionIn(m.version),
          ...m.state !== undefined && { state: stateIn(m.state as Fields) },
        },
        lastSeq: numberIn(d.last_seq),
        edits: new Map(Object.entries(d.edits as Fields).map(([seq, version]) => [numberIn(Number(seq)), versionIn(version)])),
        annotation: a && { seq: 0, user: '', value: bytesIn(a.value), version: versionIn(a.version) },
      })
    }
  }

  override toJSON(): object {
    const followed = [...this.delivered].map(([stream, { head: h, member: m, lastSeq, edits, annotation: a }]) => [stream, {
      head: {
        last_seq: h.lastSeq, floor_seq: h.floorSeq, epoch: h.epoch.toString('base64'), last_version: String(h.lastVersion),
        keep_ms: h.keepMs ?? null, members: h.members, ...h.lastOriginalMs !== undefined && { last_original_ms: h.lastOriginalMs },
      },
      member: {
        user: m.user, first_seq: m.firstSeq, read_only: m.readOnly, data: m.data.toString('base64'), read_seq: m.readSeq, version: String(m.version),
        ...m.state && { state: storedState(m.state) },
      },
      last_seq: lastSeq,
      edits: Object.fromEntries([...edits].map(([seq, version]) => [seq, String(version)])),
      ...a && { annotation: { value: a.value.toString('base64'), version: String(a.version) } },
    }] as const)
    return { ...super.toJSON(), followed: Object.fromEntries(followed) }
  }
}
