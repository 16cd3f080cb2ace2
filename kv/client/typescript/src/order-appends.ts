// Appends that wait and cannot have different outcomes become one request. That costs less than a sequence, and needs no pipe.
import { create, type Message, type MessageInitShape } from '@bufbuild/protobuf'
import type { Caller } from './caller.js'
import { withCallersStack } from './errors.js'
import { type AppendRequest, AppendRequestSchema, type AppendResponse, Streams } from './gen/vipkv/v1/streams_pb.js'
import { streamTarget } from './order-targets.js'

/** A group stays far below the limits of a request, and fits on a pipe. */
const recordsMax = 100, bytesMax = 28 << 10
/** A group has the timeout of its first append, so it takes others only during this part of it. */
const openShare = 0.1

interface Group {
  request: AppendRequest
  answer: Promise<AppendResponse>
}

/** Makes the appends of one credential. */
export class Appender {
  readonly #groups = new WeakMap<Message, Group>()

  constructor(private readonly caller: Caller) {}

  async append(init: MessageInitShape<typeof AppendRequestSchema>, signal: AbortSignal | undefined): Promise<AppendResponse> {
    const { caller } = this, { order } = caller, request = create(AppendRequestSchema, init), count = request.records.length
    if (!order || signal || !isPlain(request)) return caller.call(Streams.method.append, request, { signal })
    const target = streamTarget(request), last = order.last(caller.writer, target)
    const open = last && last.blocked > 0 && performance.now() - last.began < openShare * order.timeoutMs
    let group = open && last.follower && !last.follower.sent ? this.#groups.get(last.follower.request) : undefined
    if (group && fits([...group.request.records, ...request.records])) {
      group.request.records.push(...request.records)
    } else {
      this.#groups.set(request, group = { request, answer: caller.call(Streams.method.append, request, {}) })
    }
    const end = group.request.records.length
    try {
      const answer = await group.answer
      return { ...answer, firstSeq: answer.firstSeq + BigInt(end - count), lastSeq: answer.firstSeq + BigInt(end - 1) }
    } catch (err) {
      throw withCallersStack(err, undefined)
    }
  }
}

/** Reports whether an append has nothing that could give it another outcome than its neighbours. */
function isPlain({ records, expectLastSeq, expectEpoch, requestId }: AppendRequest): boolean {
  return expectLastSeq === undefined && expectEpoch.length === 0 && !requestId?.id.length &&
    records.length > 0 && records.every((record) => !record.clientId && !record.clientIdMs)
}

function fits(records: AppendRequest['records']): boolean {
  return records.length <= recordsMax && records.reduce((sum, record) => sum + record.body.length, 0) <= bytesMax
}
