import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import tls from 'node:tls'
import { promisify } from 'node:util'
import * as v from 'vipkv'
import { demo, dir, foreign, open, patienceMs, Proxy, until } from './cluster.mjs'

/** The client's end of a TLS 1.3 handshake and its goodbye take less than this, and a call with a credential takes more. */
const handshakeBytes = 150

/** Returns the most encrypted bytes that the client has sent on one connection. */
function encryptedBytes(proxy) {
  assert.ok(proxy.sent.length > 0)
  return Math.max(...proxy.sent.map((chunks) => {
    let sum = 0
    for (let rest = Buffer.concat(chunks); rest.length >= 5; rest = rest.subarray(5 + rest.readUInt16BE(3))) {
      if (rest[0] === 23) sum += rest.readUInt16BE(3)
    }
    return sum
  }))
}

test('a node of the cluster gets the credential', async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0])
  await open(t, { endpoints: proxy.endpoint }).get('k')
  assert.ok(encryptedBytes(proxy) > handshakeBytes)
  await open(t, { endpoints: proxy.endpoint.replace('127.0.0.1', 'localhost') }).get('k')
  await open(t, { ca: readFileSync(demo.ca) }).get('k')
})

test("another cluster's node gets none", async (t) => {
  const proxy = await Proxy.start(t, foreign().endpoints[0])
  await assert.rejects(open(t, { endpoints: proxy.endpoint }).put('k', 'v'), { name: 'UntrustedServerError', message: /not in the cluster/ })
  assert.ok(encryptedBytes(proxy) < handshakeBytes)
  await open(t, { endpoints: [proxy.endpoint, demo.endpoints[0]] }).get('k')
})

test('nor does it after a node of the cluster has shown the certificate', async (t) => {
  const proxy = await Proxy.start(t, () => proxy.sent.length === 0 ? demo.endpoints[0] : foreign().endpoints[0])
  await assert.rejects(open(t, { endpoints: proxy.endpoint }).put('k', 'v'), v.UntrustedServerError)
  assert.ok(encryptedBytes(proxy) < handshakeBytes)
})

test('a node under a wrong name gets none', { skip: process.platform !== 'linux' && 'needs a second loopback address' }, async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0], '127.0.0.2')
  await assert.rejects(open(t, { endpoints: proxy.endpoint }).put('k', 'v'), { name: 'UntrustedServerError', message: /--names 127.0.0.2/ })
  assert.ok(encryptedBytes(proxy) < handshakeBytes)
})

test("another cluster's credential is not sent over this cluster's connections", async (t) => {
  const proxy = await Proxy.start(t, demo.endpoints[0]), db = open(t, { endpoints: proxy.endpoint, credential: () => demo.credential })
  await assert.rejects(db.withCredential(foreign().credential).get('k'), { name: 'UnauthenticatedError', message: /another cluster/ })
  assert.deepEqual(proxy.sent, [])
})

/** Waits until the foreign node shows both authorities, and returns the new one's fingerprint. */
async function newAuthority() {
  const [host, port] = foreign().endpoints[0].split(':')
  let second
  await until('the node shows both authorities', async () => {
    const socket = tls.connect({ host, port, rejectUnauthorized: false, ALPNProtocols: ['h2'] })
    await once(socket, 'secureConnect')
    second = socket.getPeerX509Certificate().issuerCertificate
    socket.destroy()
    return second.issuerCertificate
  })
  return createHash('sha256').update(second.publicKey.export({ type: 'spki', format: 'der' })).digest('hex').slice(0, 32)
}

test('a credential of the old authority works while that is being replaced', async (t) => {
  const { endpoints, credential, ca } = foreign()
  await newAuthority()
  await open(t, { endpoints, credential }).put('k', 'v')
  await open(t, { endpoints, credential, ca: readFileSync(ca) }).put('k', 'v') // as a stock client
})

test('a credential of the new authority reaches the node', async (t) => {
  const claims = Buffer.from(JSON.stringify({ authority: await newAuthority() })).toString('base64url')
  // The error is the node's answer to a token without a signature.
  await assert.rejects(open(t, { endpoints: foreign().endpoints, credential: `e30.${claims}.AAAA` }).get('k'), v.UnauthenticatedError)
})

test('the package needs no framework, loads both ways, and lets the process end', async () => {
  writeFileSync(`${dir}/bare/credential`, `${demo.credential}\n`)
  const env = { ...process.env, VIPKV_ENDPOINTS: demo.endpoints.join(), VIPKV_CREDENTIAL: '@credential' }
  const program = `const db = require('vipkv').connect({ timeoutMs: ${patienceMs} })
    import('vipkv').then(async ({ Client }) => {
      for (let i = 0; i < 5; i++) await db.put('k', 'v')
      await db.watch({ prefix: 'k' }).next()
      db.close()
      console.log(db instanceof Client)
    })`
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['-e', program], { cwd: `${dir}/bare`, env, timeout: patienceMs })
  assert.deepEqual([stdout, stderr], ['true\n', ''])
})
