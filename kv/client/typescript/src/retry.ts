// What an error means for a retry. kv/client/testdata/retries.json has the cases that all clients must agree on.
import { isMessage, type Message } from '@bufbuild/protobuf'
import * as errors from './errors.js'
import {
  AmendRequestSchema, AnnotateRequestSchema, ImportRequestSchema, SetMembersIfRequestSchema, SetMembersRequestSchema,
} from './gen/vipkv/v1/conversations_pb.js'
import { CommitRequestSchema, DeleteRangeRequestSchema, DeleteRequestSchema, PutRequestSchema } from './gen/vipkv/v1/kv_pb.js'
import { SetStateRequestSchema } from './gen/vipkv/v1/member_state_pb.js'
import { AppendRememberedRequestSchema, type AppendRequest, AppendRequestSchema, ReplaceRequestSchema } from './gen/vipkv/v1/streams_pb.js'

export interface Verdict {
  /** Another attempt may succeed. */
  retry?: boolean
  /** The shortest pause before it, as the node has asked. */
  pauseMs?: number
  /** If the attempt was sent, it may have been executed. */
  maybeDone?: boolean
  /** The node has not answered. */
  silent?: boolean
  /** The error is retried, but the third one of this sort ends the call. */
  likelyToRecur?: boolean
}

/** A pause makes no room for a watch, but another node may have some. */
const tooManyWatches = 'the tenant has too many watches on this node'
/** The outcome of an append in a batch. */
const rangeNotReached = 'the range of the stream was not reached in time'

export function classify(err: unknown): Verdict {
  if (!(err instanceof errors.VipkvError) || err instanceof errors.ClosedError) return { maybeDone: true }
  if (err instanceof errors.ThrottledError && err.reason === tooManyWatches) return { retry: true, likelyToRecur: true }
  if (err instanceof errors.ThrottledError || err instanceof errors.TailFullError) return { retry: true, pauseMs: err.retryAfterMs }
  if (err instanceof errors.NotLeaderError || err instanceof errors.StaleEpochError) return { retry: true }
  if (err instanceof errors.NotPrimaryError) return { retry: true, maybeDone: err.generation === 0 }
  if (err instanceof errors.KeyUnavailableError) return { retry: !err.revoked }
  if (err instanceof errors.AmbiguousError) return { retry: true, maybeDone: true }
  if (err instanceof errors.UntrustedServerError) return { retry: true, silent: true, likelyToRecur: true }
  if (err instanceof errors.IntegrityError || err instanceof errors.DiskFullError) return {}
  switch (err.code) {
    case 'UNAVAILABLE': case 'ABORTED': case 'DEADLINE_EXCEEDED':
      return { retry: true, maybeDone: true, silent: true }
    case 'CANCELLED':
      return { retry: true, maybeDone: true }
    case 'UNKNOWN': case 'INTERNAL': case 'DATA_LOSS':
      return { retry: true, maybeDone: true, likelyToRecur: true }
    case 'RESOURCE_EXHAUSTED': // a message was too large for gRPC, and it may have been the answer
      return { maybeDone: true }
    default:
      return {}
  }
}

/** Reports whether an error may mean that the node is down, or cut off from the others. */
export function isUnreachable(err: unknown): boolean {
  if (err instanceof errors.ThrottledError) return err.reason === rangeNotReached
  return err instanceof errors.AmbiguousError || err instanceof errors.NotLeaderError || (classify(err).silent ?? false)
}

/** Reports whether a call was shed because a node has more load than it can serve. */
export function isOverloaded(err: unknown): boolean {
  return err instanceof errors.ThrottledError && err.overloaded
}

/** Reports whether a watch or a consumer should go on after an error. */
export function isTransient(err: unknown): boolean {
  if (err instanceof errors.TenantStateError) return err.replacing
  if (err instanceof errors.ThrottledError) return true
  const { retry = false, likelyToRecur = false } = classify(err)
  return retry && !likelyToRecur
}

/**
 * Reports whether the error of a write's last attempt proves that no attempt has taken effect or ever will. An earlier
 * attempt may still be on its way, so the reason must be permanent: a key never returns to an old version, but a key
 * that exists may be deleted.
 */
export function provesNoEffect(err: unknown, request: Message): boolean {
  if ((isMessage(request, AppendRememberedRequestSchema) || isMessage(request, ImportRequestSchema)) && request.append) {
    return provesNoEffect(err, request.append)
  }
  if (isMessage(request, SetMembersIfRequestSchema) && request.change) {
    if (!(err instanceof errors.ConditionFailedError)) return provesNoEffect(err, request.change)
    return (request.conditions[err.index]?.version ?? 0n) !== 0n
  }
  if (err instanceof errors.ConditionFailedError) {
    if (isMessage(request, PutRequestSchema) || isMessage(request, DeleteRequestSchema)) return request.ifVersion !== 0n
    if (isMessage(request, ReplaceRequestSchema) || isMessage(request, AmendRequestSchema)) return true
    if (isMessage(request, AnnotateRequestSchema) || isMessage(request, SetStateRequestSchema)) return (request.ifVersion ?? 0n) !== 0n
    if (!isMessage(request, CommitRequestSchema)) return false
    const condition = request.conditions[err.index]
    if (condition) return condition.version !== 0n
    const onMember = err.index - request.conditions.length - request.unchanged.length
    return onMember < 0 || (request.memberConditions[onMember]?.version ?? 0n) !== 0n
  }
  if (err instanceof errors.StreamConflictError) {
    if (isMessage(request, AppendRequestSchema)) return isPermanentConflict(err, request)
    if (!isMessage(request, CommitRequestSchema)) return false
    // A commit without mutations is a duplicate while its first stream remembers the client ids.
    const mayPass = request.mutations.length === 0 && (request.appends.slice(0, 1).some(mayForgetIds) || request.sends.some((s) => s.clientId !== ''))
    return request.appends.some((a) =>
      err.stream.equals(a.stream) && !(mayPass && a.expectLastSeq === undefined) && isPermanentConflict(err, a))
  }
  if (!(err instanceof errors.VipkvError) || err.code !== 'INVALID_ARGUMENT') return false
  // A timestamp in the future becomes valid, and what is too full now may have room later.
  if (isMessage(request, DeleteRangeRequestSchema)) return err.constructor === errors.VipkvError
  if (!(err instanceof errors.TooLargeError)) return true
  if (isMessage(request, AnnotateRequestSchema) || isMessage(request, SetStateRequestSchema)) return false
  return !isMessage(request, SetMembersRequestSchema) && !(isMessage(request, CommitRequestSchema) && request.unchanged.length + request.memberChanges.length > 0)
}

function isPermanentConflict(err: errors.StreamConflictError, append: AppendRequest): boolean {
  const expected = append.expectLastSeq
  if (expected === undefined) return !mayForgetIds(append)
  return expected < err.lastSeq && (expected > 0n || append.expectEpoch.length > 0) // a deleted stream passes for an empty one
}

/** A stream may forget a client id without a time at any moment, and one with a time when the stream is deleted. */
function mayForgetIds(append: AppendRequest): boolean {
  return append.records.some((r) => r.clientId !== '' && (r.clientIdMs === 0n || append.expectEpoch.length === 0))
}

export function ambiguous(cause: unknown): errors.AmbiguousError {
  if (cause instanceof errors.AmbiguousError) return cause
  const last = cause instanceof Error ? cause.message : String(cause)
  return new errors.AmbiguousError(`the write may have taken effect, because an attempt got no answer (last error: ${last})`, { cause })
}
