// What a consumer does about a batch that fails. Dead letters have the same format in all SDKs.
import { isUtf8 } from 'node:buffer'
import * as args from './args.js'
import type { AnyChange, Change } from './changes.js'
import * as errors from './errors.js'
import type { WatchTarget } from './gen/vipkv/v1/watch_pb.js'
import { textOf } from './records.js'

/**
 * Applies if a consumer's function throws, writes what the cluster refuses as invalid or too large, or sends for a user who
 * may not write. The consumer sends the batch again until it has failed `attempts` times. Then it halves the batch until one
 * change is left, and processes the others. When that change has failed `attempts` times too, the consumer skips it, appends it
 * to the dead-letter stream, or ends with a BatchError.
 *
 * Errors that any batch would get, such as an unreachable cluster or a full quota, do not count. But the consumer cannot
 * tell that of the function's own errors: while a receiver is down, `skip` skips change after change.
 */
export interface FailurePolicy {
  /** How often a batch is tried. Default: without end, so no change is ever passed over. */
  attempts?: number | undefined
  /** The pause after the first failure. It doubles up to 30 s. Default: 1 s. */
  pauseMs?: number | undefined
  /** Pass over a change that keeps failing. */
  skip?: boolean | undefined
  /** A stream outside the target. Such a change is appended to it as JSON, in the transaction that moves the cursor. */
  deadLetter?: string | undefined
  /** Called for each failure after which the consumer goes on. Default: process.emitWarning. */
  report?: ((failure: BatchError) => void) | undefined
}

export type FailureAction = 'retry' | 'split' | 'skip' | 'deadLetter' | 'stop'

/** A failure of a consumer's batch. `cause` is the error of the last attempt. */
export class BatchError extends errors.VipkvError {
  /** For `consumeRecords`: an append for each record. */
  readonly changes: Change[]
  /** `changes`, together with those of annotations. */
  readonly allChanges: AnyChange[]

  /** @internal */
  constructor(
    changes: AnyChange[],
    /** How often these changes have failed. */
    readonly attempts: number,
    /** What the consumer does about it. After 'stop', its cursor stays before the change. */
    readonly action: FailureAction,
    cause: unknown,
  ) {
    const more = changes.length > 3 ? ` and ${changes.length - 3} more` : ''
    super(`attempt ${attempts} at [${changes.slice(0, 3).map(nameOf).join(', ')}${more}] has failed (${action}): ${messageOf(cause)}`, { cause })
    this.allChanges = changes
    this.changes = changes.filter((change) => change.kind !== 'annotation')
  }
}

const pauseMaxMs = 30_000
const recordBytesMax = 1 << 20
const errorBytesMax = 4 << 10

/** @internal */
export function policyOf(given: unknown, name: string, { kind }: WatchTarget): FailurePolicy {
  const p = args.fields(given, { attempts: args.positive, pauseMs: args.positive, skip: args.flag, deadLetter: args.text, report: args.callable }, name)
  if (p.deadLetter === '') throw errors.invalid(`${name}.deadLetter`, 'is empty')
  if (p.skip && p.deadLetter) throw errors.invalid(name, 'must choose between skip and deadLetter')
  if (!p.attempts && (p.skip || p.deadLetter)) throw errors.invalid(name, 'needs attempts for skip or deadLetter')
  if (kind.case === 'stream' && p.deadLetter === textOf(kind.value) || kind.case === 'streamPrefix' && p.deadLetter?.startsWith(textOf(kind.value))) {
    throw errors.invalid(`${name}.deadLetter`, 'must lie outside the streams that the consumer reads')
  }
  return p
}

/** @internal A batch that results from a split is split again at once. */
export function actionOf(p: FailurePolicy, attempts: number, size: number, narrowed: boolean): FailureAction {
  if (!p.attempts || attempts < p.attempts && (size === 1 || !narrowed)) return 'retry'
  if (size > 1) return 'split'
  return p.skip ? 'skip' : p.deadLetter ? 'deadLetter' : 'stop'
}

/** @internal */
export function pauseOf({ pauseMs = 1000 }: FailurePolicy, attempts: number): number {
  return Math.max(pauseMs, Math.min(pauseMs * 2 ** (attempts - 1), pauseMaxMs))
}

/** @internal Reports whether an error says that the client or the tenant cannot work at all. */
export function refusesEveryBatch(err: unknown): boolean {
  return [errors.TenantStateError, errors.KeyUnavailableError, errors.QuotaFullError, errors.DiskFullError, errors.UnauthenticatedError,
    errors.UntrustedServerError, errors.ClosedError].some((kind) => err instanceof kind)
}

/** @internal Reports whether a commit has failed because of what it was to write. */
export function refusesWrites(err: unknown): boolean {
  return [errors.InvalidArgumentError, errors.TooLargeError, errors.NotNumberError, errors.StreamConflictError, errors.NotMemberError,
    errors.ReadOnlyError].some((kind) => err instanceof kind)
}

/** @internal Returns the records for a change that has failed for good. Data that does not fit gets a record of its own. */
export function deadLetter(cursor: Buffer, change: AnyChange, { attempts, cause }: BatchError): Buffer[] {
  const { data, ...details } = detailsOf(change)
  const bytes = { cursor, key: 'key' in change ? change.key : undefined, stream: 'stream' in change ? Buffer.from(change.stream) : undefined, data }
  const encoding = Object.values(bytes).every((b) => !b || isUtf8(b)) ? undefined : 'base64'
  const letter = {
    error: Buffer.from(messageOf(cause)).toString('utf8', 0, errorBytesMax), attempts, kind: kindOf(change), version: String(change.version),
    ...Object.fromEntries(Object.entries(bytes).map(([field, b]) => [field, b?.toString(encoding)])), ...details, encoding,
  }
  const encode = (fields: object) => Buffer.from(JSON.stringify(fields, (field, value: unknown) => value || field === 'error' ? value : undefined))
  const body = encode(letter)
  return !data || body.length <= recordBytesMax ? [body] : [encode({ ...letter, data: undefined, data_follows: true }), data]
}

function detailsOf(change: AnyChange): { data?: Buffer, seq?: number, user?: string, removed?: boolean } {
  if ('record' in change) return { data: change.record.body, seq: change.record.seq, user: change.record.sender }
  if (change.kind === 'member') return { data: change.member.data, user: change.member.user, removed: change.removed }
  if (change.kind === 'annotation') return { data: change.annotation.value, seq: change.annotation.seq, user: change.annotation.user }
  if (change.kind === 'cursor') return { seq: change.readSeq, user: change.user }
  return change.kind === 'put' ? { data: change.value } : {}
}

function kindOf({ kind }: AnyChange): string {
  return kind === 'deleteStream' ? 'delete_stream' : kind
}

/** Identifies a change for a person, without its data. */
function nameOf(change: AnyChange): string {
  if ('key' in change) return `${kindOf(change)} ${JSON.stringify(change.key.toString())} version ${String(change.version)}`
  const { seq, user } = detailsOf(change), name = `${kindOf(change)} ${JSON.stringify(change.stream)}`
  return 'record' in change || 'annotation' in change ? `${name} record ${String(seq)}` : user ? `${name} user ${JSON.stringify(user)}` : name
}

function messageOf(err: unknown): string {
  return err instanceof Error ? err.message : String(err)
}
