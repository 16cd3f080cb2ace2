// Compares the gets of this client with those of stock unary gRPC: 64 callers, one node, 256 bytes, by turns.
import { readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import grpc from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { connect } from 'vipkv'
import { checkout, demo, leader } from './cluster.mjs'

const seconds = Number(process.env.ROUND_SECONDS || 3), rounds = 3, target = 3
const endpoint = demo.endpoints[(await leader()).index], key = Buffer.from('bench')
const db = connect({ endpoints: endpoint, credential: demo.credential })
const { KV } = grpc.loadPackageDefinition(loadSync('vipkv/v1/kv.proto', { includeDirs: [`${checkout}/proto`] })).vipkv.v1
const stub = new KV(endpoint, grpc.credentials.createSsl(readFileSync(demo.ca)), { 'grpc.ssl_target_name_override': 'localhost' })
const metadata = new grpc.Metadata(), stockGet = promisify(stub.get).bind(stub)
metadata.set('authorization', `Bearer ${demo.credential}`)
await db.put(key, Buffer.alloc(256))

async function measure(get) {
  const start = performance.now(), cpu = process.cpuUsage()
  let n = 0
  await Promise.all(Array.from({ length: 64 }, async () => {
    for (; performance.now() < start + seconds * 1000; n++) if ((await get()).value.length !== 256) throw new Error('wrong value')
  }))
  const { user, system } = process.cpuUsage(cpu)
  return { rate: n * 1000 / (performance.now() - start), micros: (user + system) / n }
}

const ratios = [], show = ({ rate, micros }) => `${Math.round(rate)} gets/s, ${Math.round(micros)} µs of CPU each`
for (let round = 0; round <= rounds; round++) { // round 0 warms up
  const stock = await measure(() => stockGet({ key }, metadata)), ours = await measure(() => db.get(key))
  if (round === 0) continue
  console.log(`stock gRPC: ${show(stock)}; vipkv: ${show(ours)}`)
  ratios.push(ours.rate / stock.rate)
}
console.log(`TypeScript on Node.js ${process.version}: ${ratios.sort((a, b) => a - b)[rounds >> 1].toFixed(2)} times stock gRPC (target: ${target})`)
db.close()
stub.close()
