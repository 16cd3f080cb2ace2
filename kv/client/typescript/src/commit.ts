import { create } from '@bufbuild/protobuf'
import * as args from './args.js'
import type { Caller, CallStart } from './caller.js'
import {
  conversationFields, type MembersChanged, membersChangedOf, newSend, newSetMembers, type Send, type Sent, sentOf, type SetMembers,
} from './conversation-writes.js'
import { AmbiguousError, invalid, withCallId } from './errors.js'
import * as pb from './gen/vipkv/v1/kv_pb.js'
import { rangeOf, type Span, spanChecks } from './reads.js'
import { type Append, type Appended, appendedOf, newAppend } from './records.js'

/** The outcome of a write. */
export interface Written {
  /** The commit timestamp. */
  version: bigint
  /** An earlier attempt had made the write. */
  duplicate: boolean
}

export interface Committed extends Written {
  /** One for each append, in their order. */
  appended: Appended[]
  /** If the commit has sends or changes of members: one for each of them, in their order. */
  sent?: Sent[]
  membersChanged?: MembersChanged[]
}

export type Mutation =
  | { key: args.Data, value: args.Data, ttlMs?: number | undefined }
  | { key: args.Data, delete: true }
  | { key: args.Data, add: number | bigint }
  | { key: args.Data, setMax: number | bigint }

/** Changes that are made together if all conditions hold. */
export interface Commit {
  /** Each key must have this version. 0n means that it must not exist. */
  conditions?: { key: args.Data, version: bigint }[] | undefined
  /** No key of each span may have been written or deleted after the timestamp `since`. */
  unchanged?: (Span & { since: bigint })[] | undefined
  /** At most one for each key. */
  mutations?: Mutation[] | undefined
  /** At most one for each stream. */
  appends?: Append[] | undefined
  /** As for `Tx.send`. In a ConditionFailedError, the indexes of their conditions follow those of `unchanged`. */
  sends?: Send[] | undefined
  /** As for `Tx.setMembers`. The indexes of their conditions come last. */
  memberChanges?: SetMembers[] | undefined
}

/** The AmbiguousError of a commit or a transaction. */
export class UnresolvedError extends AmbiguousError {
  readonly #again: (signal: AbortSignal | undefined) => Promise<Committed>

  /** @internal */
  constructor(err: AmbiguousError, again: (signal: AbortSignal | undefined) => Promise<Committed>) {
    super(err.message, { cause: err.cause })
    this.#again = again
    withCallId(this, err.callId)
  }

  /**
   * Sends the commit again with its request id. It returns the result if the commit was made, and otherwise makes it now
   * if its conditions still hold. After another UnresolvedError the outcome is still unknown, and after 10 minutes it
   * stays so. Any other error proves that the commit has no effect.
   */
  async resolve(options?: args.CallOptions): Promise<Committed> {
    return this.#again(args.fields(options, { signal: args.signal }).signal)
  }
}

/** @internal The commit of a transaction is never `ordered`, because an earlier write may be waiting for its locks. */
export async function sendCommit(
  caller: Caller, request: pb.CommitRequest, signal: AbortSignal | undefined, resumed = false, start?: CallStart, ordered = false,
): Promise<Committed> {
  // An attempt that times out is aborted, so without more time a large commit might never finish.
  const bytes = request.mutations.reduce((sum, m) => sum + m.key.length + m.value.length, 0)
  const extraMs = 1000 * ((bytes >> 20) + (request.mutations.length >> 12))
  const conversations = request.sends.length + request.memberChanges.length > 0 // an older node's Commit would drop them
  try {
    const { version, duplicate, appended, sent, membersChanged } = await caller.call(
      conversations ? pb.KV.method.commitWithConversations : pb.KV.method.commit, request, { signal, extraMs, resumed, start, unordered: !ordered })
    return {
      version, duplicate, appended: appended.map(appendedOf),
      ...conversations && { sent: sent.map(sentOf), membersChanged: membersChanged.map(membersChangedOf) },
    }
  } catch (err) {
    throw err instanceof AmbiguousError ? new UnresolvedError(err, (next) => sendCommit(caller, request, next, true)) : err
  }
}

/** @internal */
export function commitRequest(commit: unknown, requestId: { id?: Uint8Array }): pb.CommitRequest {
  const { sends, memberChanges, ...rest } = args.fields(commit, {
    conditions: args.list(condition), unchanged: args.list(unchanged), mutations: args.list(mutation), appends: args.list(newAppend),
    sends: args.list(newSend), memberChanges: args.list(newSetMembers),
  }, 'commit')
  return create(pb.CommitRequestSchema, { ...rest, ...conversationFields(sends, memberChanges), requestId })
}

function condition(value: unknown, name: string): pb.Condition {
  const c = args.fields(value, { key: args.data, version: args.versionOrZero }, name)
  return create(pb.ConditionSchema, { key: args.required(c.key, `${name}.key`), version: args.required(c.version, `${name}.version`) })
}

function unchanged(value: unknown, name: string): pb.Unchanged {
  const u = args.fields(value, { ...spanChecks, since: args.version }, name), range = rangeOf(u)
  if (!range) throw invalid(name, 'is an empty span')
  return create(pb.UnchangedSchema, { ...range, since: args.required(u.since, `${name}.since`) })
}

function mutation(value: unknown, name: string): pb.Mutation {
  const { add, setMax, ...m } = args.fields(value,
    { key: args.data, value: args.data, ttlMs: args.lifetime, delete: args.flag, add: args.integer, setMax: args.integer }, name)
  if ([m.value !== undefined, m.delete, add !== undefined, setMax !== undefined].filter(Boolean).length !== 1) {
    throw invalid(name, 'needs exactly one of value, delete, add and setMax')
  }
  const message = create(pb.MutationSchema, { ...m, key: args.required(m.key, `${name}.key`) })
  if (add !== undefined) message.number = { case: 'add', value: add }
  if (setMax !== undefined) message.number = { case: 'setMax', value: setMax }
  return message
}
