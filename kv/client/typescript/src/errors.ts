import { fromBinary } from '@bufbuild/protobuf'
import { status } from '@grpc/grpc-js'
import { CallIdSchema, type ErrorDetail, ErrorDetailSchema, TenantPhase } from './gen/vipkv/v1/errors_pb.js'
import { StatusSchema } from './gen/vipkv/v1/status_pb.js'

/** The name of a gRPC status code, such as 'UNAVAILABLE'. */
export type Code = keyof typeof status

/**
 * The base of all errors of this package. Every error but AmbiguousError means that the call had no effect. Tell errors
 * apart by their class: several classes share a code.
 */
export class VipkvError extends Error {
  readonly code: Code = 'UNKNOWN'
  /** The id by which `vipkv call show` finds the call. It is missing if the call was never sent. */
  declare readonly callId?: string

  constructor(message: string, options?: ErrorOptions) {
    super(message, options)
    this.name = new.target.name
  }
}

/** The write may have taken effect. `cause` is the error of the last attempt. */
export class AmbiguousError extends VipkvError {}

/** The credential is unknown, expired or revoked. */
export class UnauthenticatedError extends VipkvError { override readonly code = 'UNAUTHENTICATED' }
/** The credential's role does not permit the call. */
export class PermissionDeniedError extends VipkvError { override readonly code = 'PERMISSION_DENIED' }
/** The stream or the record does not exist. A missing key is no error. */
export class NotFoundError extends VipkvError { override readonly code = 'NOT_FOUND' }
/** No node could be reached, or none could serve the call. */
export class UnavailableError extends VipkvError { override readonly code = 'UNAVAILABLE' }
/** The cluster is not the tenant's primary, and no other endpoint has served the call in time. */
export class NotPrimaryError extends UnavailableError {
  /** The number that each switch and promotion raises; 0 if the cluster had admitted the call. */
  readonly generation: number = 0
}
/** The call got no answer in time. */
export class TimeoutError extends VipkvError { override readonly code = 'DEADLINE_EXCEEDED' }
/** The server is not a node of the credential's cluster, or not under this name. It has not got the credential. */
export class UntrustedServerError extends VipkvError { override readonly code = 'UNAUTHENTICATED' }
/** The client was closed. */
export class ClosedError extends VipkvError { override readonly code = 'CANCELLED' }

/** The range with the call's data had no leader that a node could reach. Calls to other ranges may still work. */
export class NotLeaderError extends VipkvError {
  override readonly code = 'UNAVAILABLE'
  declare readonly rangeId: number
}
/** The range was split or moved. */
export class StaleEpochError extends VipkvError { override readonly code = 'UNAVAILABLE' }
/** A queue or a rate limit was full for as long as the call lasted. */
export class ThrottledError extends VipkvError {
  override readonly code = 'RESOURCE_EXHAUSTED'
  declare readonly reason: string
  declare readonly retryAfterMs: number
  /** The cause is the load on a node, and not a quota or another limit of the caller. Retries add to that load. */
  declare readonly overloaded: boolean
  /** The cause is the turn of another transaction. */
  declare readonly locked: boolean
  /** The tenant's standby is further behind than its operator allows, so writes are refused. Reads still work. */
  declare readonly standbyBehind?: boolean
}
/** A condition did not hold. */
export class ConditionFailedError extends VipkvError {
  override readonly code = 'FAILED_PRECONDITION'
  /** Which condition of a commit. The spans of `unchanged` follow the conditions. */
  declare readonly index: number
  /** 0n if the key does not exist. */
  declare readonly actualVersion: bigint
}
/** The request exceeds a limit. */
export class TooLargeError extends VipkvError {
  override readonly code = 'INVALID_ARGUMENT'
  declare readonly what: string
  declare readonly size: number
  declare readonly limit: number
}
/** A stored value was changed outside of the store. */
export class IntegrityError extends VipkvError { override readonly code = 'DATA_LOSS' }
/** The stream is not as the call expects it, or has a client id at another position. */
export class StreamConflictError extends VipkvError {
  override readonly code = 'FAILED_PRECONDITION'
  declare readonly stream: Buffer
  declare readonly lastSeq: number
  declare readonly epoch: Buffer
  /** If a commit is refused because the stream has its records already: the number of the first one. */
  declare readonly duplicateSeq: number
}
/** A request id, or with `clientId` the time of a client id, is too old or lies in the future. */
export class RequestOutsideWindowError extends VipkvError {
  override readonly code = 'FAILED_PRECONDITION'
  /** The cluster's time. */
  declare readonly nowMs: number
  /** The time in the id. */
  declare readonly issuedMs: number
  declare readonly clientId: boolean
}
/** Another request has used the request id. */
export class RequestReusedError extends VipkvError { override readonly code = 'INVALID_ARGUMENT' }
/** The tenant's encryption key is not available. */
export class KeyUnavailableError extends VipkvError {
  override readonly code = 'UNAVAILABLE'
  declare readonly revoked: boolean
}
/** The records were truncated. */
export class BelowFloorError extends VipkvError {
  override readonly code = 'OUT_OF_RANGE'
  /** The first number that can be read. */
  declare readonly floorSeq: number
}
/** The stream's window of client ids and request ids is full. It empties with time. */
export class TailFullError extends VipkvError {
  override readonly code = 'RESOURCE_EXHAUSTED'
  declare readonly retryAfterMs: number
}
/** The tenant is suspended, deleted or being restored. */
export class TenantStateError extends VipkvError {
  override readonly code = 'PERMISSION_DENIED'
  declare readonly phase: 'active' | 'suspended' | 'deleting' | 'deleted' | 'restoring'
  /** Another tenant is taking its place, which takes seconds. */
  declare readonly replacing: boolean
}
/** Too few replicas have disk space for new data. */
export class DiskFullError extends VipkvError { override readonly code = 'RESOURCE_EXHAUSTED' }
/** An argument is wrong. */
export class InvalidArgumentError extends VipkvError {
  override readonly code = 'INVALID_ARGUMENT'
  declare readonly field: string
  declare readonly reason: string
}
/** The timestamp of the read is too old. */
export class BelowSafePointError extends VipkvError {
  override readonly code = 'OUT_OF_RANGE'
  declare readonly safePoint: bigint
}
/** The key holds no whole number, or the result does not fit into 64 bits. */
export class NotNumberError extends VipkvError { override readonly code = 'FAILED_PRECONDITION' }
/** Transactions wait for each other's advisory locks. */
export class DeadlockError extends VipkvError { override readonly code = 'FAILED_PRECONDITION' }
/** Changes after the token of a watch, a consumer or a sync are no longer stored. */
export class GapError extends VipkvError { override readonly code = 'OUT_OF_RANGE' }
/** The tenant has reached its storage quota. */
export class QuotaFullError extends VipkvError {
  override readonly code = 'FAILED_PRECONDITION'
  declare readonly storedBytes: number
  declare readonly limitBytes: number
}
/** The user is not a member of the conversation, or there is no such conversation. */
export class NotMemberError extends VipkvError { override readonly code = 'PERMISSION_DENIED' }
/** The member may not send or edit. */
export class ReadOnlyError extends VipkvError { override readonly code = 'PERMISSION_DENIED' }
/** Somebody else has sent the record. */
export class NotSenderError extends VipkvError { override readonly code = 'PERMISSION_DENIED' }

const byDetail: Record<NonNullable<ErrorDetail['kind']['case']>, typeof VipkvError> = {
  notLeader: NotLeaderError, staleEpoch: StaleEpochError, throttled: ThrottledError, ambiguous: AmbiguousError,
  conditionFailed: ConditionFailedError, tooLarge: TooLargeError, integrity: IntegrityError,
  streamConflict: StreamConflictError, requestOutsideWindow: RequestOutsideWindowError, requestReused: RequestReusedError,
  keyUnavailable: KeyUnavailableError, belowFloor: BelowFloorError, tailFull: TailFullError, tenantState: TenantStateError,
  diskFull: DiskFullError, invalidArgument: InvalidArgumentError, belowSafePoint: BelowSafePointError,
  notNumber: NotNumberError, deadlock: DeadlockError, gap: GapError, quotaFull: QuotaFullError, notMember: NotMemberError,
  readOnly: ReadOnlyError, notSender: NotSenderError, notPrimary: NotPrimaryError,
}

const byCode: Partial<Record<Code, typeof VipkvError>> = {
  UNAUTHENTICATED: UnauthenticatedError, PERMISSION_DENIED: PermissionDeniedError, NOT_FOUND: NotFoundError,
  UNAVAILABLE: UnavailableError, DEADLINE_EXCEEDED: TimeoutError,
}

const timestamps = new Set(['actualVersion', 'at', 'safePoint'])

/** @internal Returns the error for a detail, or undefined if this client does not know its kind. */
export function fromDetail(detail: ErrorDetail | undefined, message?: string): VipkvError | undefined {
  if (detail?.kind.case === undefined) return undefined
  const fields: Record<string, unknown> = {}
  for (const [name, value] of Object.entries<unknown>(detail.kind.value)) {
    if (name.startsWith('$')) continue
    if (name === 'phase') fields[name] = TenantPhase[value as number]?.toLowerCase()
    else if (typeof value === 'bigint' && !timestamps.has(name)) fields[name] = Number(value)
    else fields[name] = value instanceof Uint8Array ? Buffer.from(value) : value
  }
  if (detail.kind.case === 'notLeader') message ??= `range ${detail.kind.value.rangeId}: no known leader`
  message ??= typeof fields.reason === 'string' ? fields.reason : detail.kind.case
  return Object.assign(new byDetail[detail.kind.case](message), fields)
}

/** @internal Returns the error for a gRPC status without a detail. */
export function fromCode(number: number, message: string): VipkvError {
  const code = (status[number] ?? 'UNKNOWN') as Code
  if (code === 'UNIMPLEMENTED') message += "; a node's release may be too old for this call: upgrade all nodes"
  return Object.assign(new (byCode[code] ?? VipkvError)(message), { code })
}

/** @internal Decodes a google.rpc.Status. */
export function fromStatus(encoded: Uint8Array): VipkvError {
  try {
    const { code, message, details } = fromBinary(StatusSchema, encoded)
    const detail = details.find((d) => d.typeUrl.endsWith('/vipkv.v1.ErrorDetail'))
    const id = details.find((d) => d.typeUrl.endsWith('/vipkv.v1.CallId'))
    const err = fromDetail(detail && fromBinary(ErrorDetailSchema, detail.value), message) ?? fromCode(code, message)
    return withCallId(err, id && fromBinary(CallIdSchema, id.value).id)
  } catch (err) {
    return fromCode(status.INTERNAL, `the node's error cannot be decoded: ${String(err)}`)
  }
}

/**
 * @internal Returns a copy of an error, whose stack has the functions that await the running one. The original comes from
 * an event of a connection, and several calls may share it.
 */
export function withCallersStack(err: unknown, signal: AbortSignal | undefined, callId?: string): unknown {
  if (!(err instanceof VipkvError) || err === signal?.reason) return err
  const copy = Object.assign(new (err.constructor as typeof VipkvError)(err.message, 'cause' in err ? { cause: err.cause } : {}), err)
  Error.captureStackTrace(copy, withCallersStack)
  return withCallId(copy, callId)
}

/** @internal Sets the id of an error that no other call shares. */
export function withCallId<E extends VipkvError>(err: E, callId: string | undefined): E {
  if (callId) Object.assign(err, { callId })
  return err
}

/** @internal */
export function invalid(field: string, reason: string): InvalidArgumentError {
  return Object.assign(new InvalidArgumentError(`${field}: ${reason}`), { field, reason })
}
