import { createRequire } from 'node:module'
import { promisify } from 'node:util'

const require = createRequire(import.meta.url)
const grpc = require('@grpc/grpc-js'), { create, fromBinary, toBinary } = require('@bufbuild/protobuf')
const stubs = (name) => require(`./node_modules/vipkv/dist/gen/vipkv/v1/${name}_pb.js`)

/** Returns an error for `serve` to throw. */
export function refusal(code, message, kind) {
  const { ErrorDetailSchema } = stubs('errors'), { StatusSchema } = stubs('status'), metadata = new grpc.Metadata()
  const details = kind && [{ typeUrl: 'type.googleapis.com/vipkv.v1.ErrorDetail', value: toBinary(ErrorDetailSchema, create(ErrorDetailSchema, { kind })) }]
  metadata.set('grpc-status-details-bin', Buffer.from(toBinary(StatusSchema, create(StatusSchema, { code, message, details }))))
  return Object.assign(new Error(message), { code, details: message, metadata })
}

/**
 * Starts a node that answers each call with the fields from `serve(method, request, call)`, and returns its endpoint.
 * For the start of a watch, the method is Subscribe, and `serve` returns the watch's events as an iterable.
 */
export async function scriptedNode(t, serve, headers = {}) {
  const server = new grpc.Server()
  for (const { parent, name, input, output } of [stubs('kv').KV, stubs('streams').Streams, stubs('conversations').Conversations].flatMap((s) => s.methods)) {
    server.register(`/${parent.typeName}/${name}`, async (call, answer) => {
      let fields
      try {
        fields = await serve(name, call.request, call)
      } catch (err) {
        answer(err)
        return
      }
      call.sendMetadata(grpc.Metadata.fromHttp2Headers(headers))
      answer(null, create(output, fields))
    }, (message) => Buffer.from(toBinary(output, message)), (bytes) => fromBinary(input, bytes), 'unary')
  }
  const { input, output } = stubs('watch').Watch.method.subscribe
  server.register('/vipkv.v1.Watch/Subscribe', (call) => call.on('data', ({ start }) => start.forEach(async (one) => {
    for await (const event of serve('Subscribe', one, call)) {
      if (call.cancelled) break
      call.write(create(output, { events: [{ ...event, ids: [one.id] }] }))
    }
  })), (message) => Buffer.from(toBinary(output, message)), (bytes) => fromBinary(input, bytes), 'bidi')
  t.after(() => server.forceShutdown())
  return `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure())}`
}
