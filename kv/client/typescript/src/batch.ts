import { create } from '@bufbuild/protobuf'
import { type Attempt, type Caller, invoke, type RunOptions } from './caller.js'
import { AmbiguousError, fromDetail, RequestOutsideWindowError, TailFullError, VipkvError, withCallersStack } from './errors.js'
import { RequestIdSchema } from './gen/vipkv/v1/request_pb.js'
import { type AppendRequest, BatchAppendRequestSchema, Streams } from './gen/vipkv/v1/streams_pb.js'
import { streamTarget } from './order-targets.js'
import { notSent } from './order.js'
import { type Appended, appendedOf } from './records.js'
import { ambiguous, classify, provesNoEffect } from './retry.js'

interface Entry {
  request: AppendRequest
  appended?: Appended
  /** The newest error of this append alone. */
  error?: VipkvError | undefined
  /** An attempt may have been executed. */
  maybeDone: boolean
}

/** Ranks the error of an append. The highest one decides how the batch is retried; 0 means that no retry can help. */
function rank(err: VipkvError | undefined): number {
  if (err instanceof AmbiguousError) return 4 // the request id must be kept
  if (err instanceof TailFullError) return 1 // its long pause would delay the others
  if (err instanceof RequestOutsideWindowError) return err.clientId ? 0 : 2
  return err && classify(err).retry ? 3 : 0
}

/** Appends to many streams. A retry sends only the appends that have no final outcome yet. */
export async function batchAppend(
  caller: Caller, appends: AppendRequest[], givenId: { id?: Uint8Array }, signal: AbortSignal | undefined,
): Promise<PromiseSettledResult<Appended>[]> {
  const requestId = create(RequestIdSchema, givenId), entries = appends.map((request): Entry => ({ request, maybeDone: false }))
  let pending = entries

  async function send(attempt: Attempt): Promise<void> {
    // The node gets three quarters of the time, so that the outcomes that it has can arrive before the deadline.
    const timeoutMs = Math.max(1, Math.floor((attempt.deadline - performance.now()) * 0.75))
    const request = create(BatchAppendRequestSchema, { appends: pending.map((e) => e.request), requestId, timeoutMs })
    const { outcomes } = await invoke(attempt, Streams.method.batchAppend, request, false).catch((err: unknown) => {
      for (const e of pending) {
        e.maybeDone ||= classify(err).maybeDone ?? false
        e.error = undefined
      }
      throw err
    })
    pending = pending.filter((e, i) => {
      const outcome = outcomes[i]
      if (outcome?.appended) {
        e.appended = appendedOf(outcome.appended)
        return false
      }
      e.error = fromDetail(outcome?.error) ?? new AmbiguousError('the node has returned an outcome that this client cannot decode')
      e.maybeDone ||= e.error instanceof AmbiguousError
      return rank(e.error) > 0
    })
    const worst = pending.reduce<VipkvError | undefined>((err, e) => rank(e.error) > rank(err) ? e.error : err, undefined)
    if (worst) throw worst
  }

  let failure: unknown
  const { order, writer } = caller, began = performance.now()

  async function run(waited: RunOptions): Promise<void> {
    // A stream that is stuck would cost each waiting batch a whole timeout, and so hold up all their other streams.
    for (const e of entries) if (order?.waitedInVain(writer, streamTarget(e.request), began)) e.error = notSent()
    pending = entries.filter((e) => !e.error)
    const count = pending.length
    if (count === 0) throw notSent()
    try {
      await caller.run({ ...waited, signal, write: create(BatchAppendRequestSchema), id: requestId, send })
    } catch (err) {
      if (pending.length === count) throw err
      failure = err // some streams have answered, so the writes behind the batch must not fail with it
      if (!signal?.aborted) for (const e of pending) order?.giveUp(writer, streamTarget(e.request))
    }
  }

  try {
    if (entries.length > 0) await caller.inOrder(appends.map(streamTarget), signal, run)
  } catch (err) {
    failure = err
  }
  const callId = failure instanceof VipkvError ? failure.callId : undefined
  // Whether an append is in doubt is decided for each one.
  if (failure instanceof AmbiguousError) failure = failure.cause ?? failure
  return entries.map((e) => {
    if (e.appended) return { status: 'fulfilled', value: e.appended }
    const err = e.error ?? failure
    const reason = e.maybeDone && !provesNoEffect(err, e.request) ? ambiguous(err) : err
    return { status: 'rejected', reason: callId ? withCallersStack(reason, signal, callId) : reason }
  })
}
