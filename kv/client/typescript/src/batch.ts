import { create } from '@bufbuild/protobuf'
import { type Attempt, type Caller, invoke, type RunOptions } from './caller.js'
import { AmbiguousError, fromDetail, RequestOutsideWindowError, TailFullError, VipkvError, withCallersStack } from './errors.js'
import { RequestIdSchema } from './gen/vipkv/v1/request_pb.js'
import { type AppendRequest, BatchAppendRequestSchema, type BatchAppendResponse, Streams } from './gen/vipkv/v1/streams_pb.js'
import { OrderedWrite } from './order-sequences.js'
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
  const method = Streams.method.batchAppend
  let pending = entries, ordered: OrderedWrite<typeof method> | undefined

  async function send(attempt: Attempt): Promise<void> {
    // The node gets three quarters of the time, so that the outcomes that it has can arrive before the deadline.
    const timeoutMs = Math.max(1, Math.floor((attempt.deadline - performance.now()) * 0.75))
    const request = create(BatchAppendRequestSchema, { appends: pending.map((e) => e.request), requestId, timeoutMs })
    const response = await (ordered?.lead(attempt, request) ?? invoke(attempt, method, request, false)).catch((err: unknown) => {
      for (const e of pending) {
        e.maybeDone ||= classify(err).maybeDone ?? false
        e.error = undefined
      }
      throw err
    })
    note(response)
    const worst = pending.reduce<VipkvError | undefined>((err, e) => rank(e.error) > rank(err) ? e.error : err, undefined)
    if (worst) throw worst
  }

  function note({ outcomes }: BatchAppendResponse): void {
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
  }

  let failure: unknown
  const { order, writer } = caller, began = performance.now()

  async function run(waited: RunOptions, response?: BatchAppendResponse): Promise<void> {
    if (response) note(response)
    if (pending.length === 0 || response && order && (waited.spentMs ?? 0) >= order.timeoutMs) return
    // A stream that is stuck would cost each waiting batch a whole timeout, and so hold up all their other streams.
    for (const e of pending) e.error = order?.waitedInVain(writer, streamTarget(e.request), began) ? notSent() : undefined
    pending = pending.filter((e) => !e.error)
    const count = pending.length, resumed = Boolean(waited.resumed) || pending.some((e) => e.maybeDone)
    if (count === 0) throw notSent()
    try {
      await caller.run({ ...waited, resumed, signal, write: create(BatchAppendRequestSchema), id: requestId, send })
    } catch (err) {
      if (pending.length === count) throw err
      failure = err // some streams have answered, so the writes behind the batch must not fail with it
      if (!signal?.aborted) for (const e of pending) order?.giveUp(writer, streamTarget(e.request))
    }
  }

  try {
    if (order && entries.length > 0) {
      ordered = new OrderedWrite(caller, order, appends.map(streamTarget), method, create(method.input, { appends, requestId }), requestId, signal)
    }
    await (ordered?.run(run) ?? run({}))
  } catch (err) {
    failure = err
  }
  const callId = failure instanceof VipkvError ? failure.callId : undefined
  // Whether an append is in doubt is decided for each one.
  if (failure instanceof AmbiguousError) failure = failure.cause ?? failure
  return entries.map((e) => {
    if (e.appended) return { status: 'fulfilled', value: e.appended }
    const err = e.error ?? failure
    const reason = (e.maybeDone || ordered?.maybeDone) && !provesNoEffect(err, e.request) ? ambiguous(err) : err
    return { status: 'rejected', reason: callId ? withCallersStack(reason, signal, callId) : reason }
  })
}
