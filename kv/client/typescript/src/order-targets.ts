// Says which writes keep their order among each other.
import type { Message, MessageShape } from '@bufbuild/protobuf'
import type { Conversations } from './gen/vipkv/v1/conversations_pb.js'
import type { KV } from './gen/vipkv/v1/kv_pb.js'
import type { Streams } from './gen/vipkv/v1/streams_pb.js'

/** A key, a stream, or a sender or a read cursor in a conversation. */
export interface Target {
  name: string
  /** Writes with the same value here leave the same number in any order, so they do not wait for each other. */
  commuting?: 'add' | 'setMax' | undefined
}

type Methods = typeof KV.method & typeof Streams.method & typeof Conversations.method
type Request = MessageShape<Methods[keyof Methods]['input']>

const text = (bytes: Uint8Array) => Buffer.from(bytes).toString('latin1')
const keyTarget = (key: Uint8Array, commuting?: Target['commuting']): Target => ({ name: `k${text(key)}`, commuting })
export const streamTarget = ({ stream }: { stream: Uint8Array }): Target => ({ name: `s${text(stream)}` })
const memberName = ({ stream, user }: { stream: Uint8Array, user: string }) => `${stream.length} ${text(stream)}${user}`
const senderTarget = (request: { stream: Uint8Array, user: string }): Target => ({ name: `u${memberName(request)}` })

/**
 * Returns what a request writes to. A read cursor only rises, so its moves need no order among each other. But they end a mark as
 * unread, and so keep their order with that. Spans and erasures have no single target.
 */
export function targetsOf(message: Message | undefined): Target[] {
  const request = message as Request | undefined
  switch (request?.$typeName) {
    case 'vipkv.v1.PutRequest': case 'vipkv.v1.DeleteRequest':
      return [keyTarget(request.key)]
    case 'vipkv.v1.AddRequest': case 'vipkv.v1.AddExpiringRequest':
      return [keyTarget(request.key, 'add')]
    case 'vipkv.v1.SetMaxRequest':
      return [keyTarget(request.key, 'setMax')]
    case 'vipkv.v1.CommitRequest':
      return [
        ...request.mutations.map((m) => keyTarget(m.key, m.number.case)), ...request.appends.map(streamTarget),
        ...request.sends.map(senderTarget), ...request.memberChanges.map(streamTarget),
      ]
    case 'vipkv.v1.AppendRequest': case 'vipkv.v1.ReplaceRequest': case 'vipkv.v1.RedactRequest': case 'vipkv.v1.TruncateRequest':
    case 'vipkv.v1.RetainRequest': case 'vipkv.v1.DeleteStreamRequest': case 'vipkv.v1.SetMembersRequest':
      return [streamTarget(request)]
    case 'vipkv.v1.AppendRememberedRequest': case 'vipkv.v1.ImportRequest':
      return targetsOf(request.append)
    case 'vipkv.v1.SetMembersIfRequest':
      return targetsOf(request.change)
    case 'vipkv.v1.SendRequest': case 'vipkv.v1.AmendRequest': case 'vipkv.v1.AnnotateRequest':
      return [senderTarget(request)]
    case 'vipkv.v1.SetStateRequest':
      return request.unreadFrom === undefined ? [senderTarget(request)] : [senderTarget(request), { name: `c${memberName(request)}` }]
    case 'vipkv.v1.MarkReadRequest':
      return [{ name: `c${memberName(request)}`, commuting: 'setMax' }]
    default:
      return []
  }
}
