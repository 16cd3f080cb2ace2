// Sends and changes of members, which are calls of their own or parts of a commit.
import { create } from '@bufbuild/protobuf'
import * as args from './args.js'
import type { Written } from './commit.js'
import * as pb from './gen/vipkv/v1/conversations_pb.js'
import { type ConversationCondition, ConversationConditionSchema } from './gen/vipkv/v1/kv_pb.js'
import * as r from './records.js'

/** A member to add or change: the user's id alone, or an object. */
export type NewMember = string | {
  user: string
  /** The first record that the member may see; 1 shows the whole history. Default: unchanged, or for a new member the next one. */
  firstSeq?: number | undefined
  readOnly?: boolean | undefined
  /** At most 256 bytes, which all members can read. */
  data?: args.Data | undefined
}

/** `set` and `remove` together name 1 to 1,000 users. */
export interface MemberChanges extends r.Expectations, args.WriteOptions {
  set?: NewMember[] | undefined
  remove?: string[] | undefined
  /** Appended without a sender, such as "Ada has joined". A new conversation needs one. */
  record?: r.NewRecord | undefined
}

/** Requires a user's membership to be as it was read. A `Member` will do. */
export interface MemberCondition {
  user: string
  /** `Member.version`, which sends and read cursors do not change. `0n`: the user must not be a member. */
  version: bigint
}

/** `expectEpoch` is the epoch of `expectLastSeq` and of a thread's root. With either expectation, a send needs the right to read. */
export interface SendOptions extends r.Expectations {
  /** How long the message's client id is recognised. Default: 10 minutes. */
  rememberMs?: number | undefined
  /** At most 4 different texts of 1 to 64 bytes, which are encrypted like the body. `threadLabel` returns the one of a reply. */
  labels?: string[] | undefined
  /** The message counts in no badge, and is no preview. It implies `keepCursor`. */
  quiet?: boolean | undefined
  /** Move the sender's read cursor only if the sender had no unread record. Use it to send on a user's behalf. */
  keepCursor?: boolean | undefined
  /** At most 50 users, whose inboxes count the message as a mention. The sender, and users who are no members, are skipped. */
  notify?: string[] | undefined
  /** Like `notify`, for the users who follow the message's thread. Their inboxes count it as a reply. */
  followers?: string[] | undefined
}

export interface Sent extends Written {
  seq: number
  epoch: Buffer
}

export interface MembersChanged extends Written {
  /** Of the record; 0 without one. */
  seq: number
}

/** A member's message in a commit. */
export interface Send extends SendOptions {
  stream: string
  user: string
  message: r.NewRecord
  /** On the members of this conversation, as they are before the commit. */
  conditions?: MemberCondition[] | undefined
}

/** A change of members in a commit. */
export interface SetMembers extends Omit<MemberChanges, keyof args.WriteOptions> {
  stream: string
  /** On the members of this conversation, as they are before the commit. */
  conditions?: MemberCondition[] | undefined
}

/** @internal A part of a commit. */
export interface Guarded<T> {
  request: T
  conditions: ConversationCondition[]
}

function newMember(value: unknown, name: string): { user: string } {
  if (typeof value !== 'object') return { user: args.text(value, name) }
  const m = args.fields(value, { user: args.text, firstSeq: args.wide, readOnly: args.flag, data: args.data }, name)
  return { ...m, user: args.required(m.user, `${name}.user`) }
}

function memberCondition(value: unknown, name: string): MemberCondition {
  const given = value as Partial<MemberCondition> | undefined
  return { user: args.text(given?.user, `${name}.user`), version: args.versionOrZero(given?.version, `${name}.version`) }
}

/** @internal */
export const memberConditions = args.list(memberCondition)
/** @internal */
export const memberChecks = { set: args.list(newMember), remove: args.list(args.text), record: r.newRecord, ...r.expectations }
/** @internal */
export const sendChecks = {
  rememberMs: args.wide, labels: args.list(args.text), quiet: args.flag, keepCursor: args.flag, notify: args.list(args.text),
  followers: args.list(args.text), ...r.expectations,
}

/** @internal Returns the request without an id. It has options only if the send uses any, since older nodes refuse them. */
export function sendRequest(stream: Buffer, user: string, message: ReturnType<typeof r.newRecord>, o: args.Checked<typeof sendChecks>): pb.SendRequest {
  const { body, clientId, clientIdMs } = message, { rememberMs, ...options } = o
  const used = Object.values(options).some((value) => typeof value === 'object' ? value.length > 0 : value !== false)
  return create(pb.SendRequestSchema, { stream, user, body, clientId, clientIdMs, rememberMs, options: used ? options : undefined })
}

/** @internal */
export function guarded<T extends { stream: Uint8Array }>(request: T, conditions: MemberCondition[] = []): Guarded<T> {
  return { request, conditions: conditions.map((c) => create(ConversationConditionSchema, { stream: request.stream, ...c })) }
}

/** @internal */
export function newSend(value: unknown, name: string): Guarded<pb.SendRequest> {
  const { stream, user, message, conditions, ...o } = args.fields(value,
    { stream: r.streamName, user: args.text, message: r.newRecord, conditions: memberConditions, ...sendChecks }, name)
  const request = sendRequest(args.required(stream, `${name}.stream`), args.required(user, `${name}.user`), args.required(message, `${name}.message`), o)
  return guarded(request, conditions)
}

/** @internal */
export function newSetMembers(value: unknown, name: string): Guarded<pb.SetMembersRequest> {
  const { stream, conditions, ...o } = args.fields(value, { stream: r.streamName, conditions: memberConditions, ...memberChecks }, name)
  return guarded(create(pb.SetMembersRequestSchema, { stream: args.required(stream, `${name}.stream`), ...o }), conditions)
}

/** @internal Returns the fields of a CommitRequest. */
export function conversationFields(sends: Guarded<pb.SendRequest>[] = [], changes: Guarded<pb.SetMembersRequest>[] = []): {
  sends: pb.SendRequest[], memberChanges: pb.SetMembersRequest[], memberConditions: ConversationCondition[]
} {
  return {
    sends: sends.map(({ request }) => request), memberChanges: changes.map(({ request }) => request),
    memberConditions: [...sends, ...changes].flatMap(({ conditions }) => conditions),
  }
}

/** @internal */
export function sentOf({ seq, epoch, version, duplicate }: pb.SendResponse): Sent {
  return { seq: Number(seq), epoch: Buffer.from(epoch), version, duplicate }
}

/** @internal */
export function membersChangedOf({ version, duplicate, seq }: pb.SetMembersResponse): MembersChanged {
  return { version, duplicate, seq: Number(seq) }
}
