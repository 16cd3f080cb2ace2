import { createRequire } from 'node:module'
import { promisify } from 'node:util'

const require = createRequire(import.meta.url)
const grpc = require('@grpc/grpc-js'), { create, fromBinary, toBinary } = require('@bufbuild/protobuf')
const stubs = (name) => require(`./node_modules/vipkv/dist/gen/vipkv/v1/${name}_pb.js`)

/** Starts a node that answers each call with the fields from `serve(method, request)`, and returns its endpoint. */
export async function scriptedNode(t, serve, headers = {}) {
  const server = new grpc.Server()
  for (const { parent, name, input, output } of [stubs('kv').KV, stubs('streams').Streams, stubs('conversations').Conversations].flatMap((s) => s.methods)) {
    server.register(`/${parent.typeName}/${name}`, async (call, answer) => {
      const fields = await serve(name, call.request)
      call.sendMetadata(grpc.Metadata.fromHttp2Headers(headers))
      answer(null, create(output, fields))
    }, (message) => Buffer.from(toBinary(output, message)), (bytes) => fromBinary(input, bytes), 'unary')
  }
  t.after(() => server.forceShutdown())
  return `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure())}`
}
