// Runs each block of JavaScript in the manual as it stands. A comment "// → TEXT" is a line that the block must print.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { test } from 'node:test'
import { io } from 'socket.io-client'
import { checkout, demo, dir, leader, open, until } from './cluster.mjs'

const pages = ['README.md', 'kv/client/typescript/README.md', 'docs/develop/typescript.md', 'docs/develop/adapters.md', 'docs/develop/clients.md']

async function freePort() {
  const server = net.createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address()
  await once(server.close(), 'close')
  return port
}

// The pages then run one after the other, as a reader would run them.
test("the tenant is as the README's quick start leaves it", async (t) => {
  await leader()
  const db = open(t)
  await db.deleteRange({ prefix: 'example/' })
  await db.deleteRange({ prefix: 'langgraph/' })
  for (const user of ['ada', 'max', 'tom']) await db.conversations.eraseUser(user)
  for (const stream of ['room/js', 'room/example']) await db.streams.delete(stream)
  await db.conversations.setMembers('chat', { set: ['ada', 'bob'], record: 'created' })
  await db.put('colour', 'blue')
})

for (const page of pages) {
  const blocks = [...readFileSync(`${checkout}/${page}`, 'utf8').matchAll(/^```js\n(.*?)^```/gms)].map((match) => match[1])
  test(`the ${blocks.length} examples of ${page}`, async () => {
    assert.ok(blocks.length > 0)
    const cwd = mkdtempSync('manual-'), port = await freePort()
    cpSync(demo.ca, `${cwd}/ca.crt`)
    cpSync(`${dir}/EdDSA.key`, `${cwd}/demo.key`)
    cpSync(`${checkout}/proto/vipkv/v1`, `${cwd}/proto/vipkv/v1`, { recursive: true, filter: (name) => !name.endsWith('.go') })
    const env = { ...process.env, VIPKV_ENDPOINTS: demo.endpoints.join(), VIPKV_CREDENTIAL: demo.credential, PORT: port }

    for (const block of blocks) {
      const name = /^\/\/ (\w+\.mjs)\n/.exec(block)?.[1]
      writeFileSync(`${cwd}/${name ?? 'example.mjs'}`, block)
      if (name) continue // later blocks import it
      const expected = [...block.matchAll(/\/\/ → (.*)/g)].map((match) => `${match[1]}\n`).join('')
      const child = spawn(process.execPath, ['example.mjs'], { cwd, env }), closed = once(child, 'close')
      let stdout = '', stderr = '', ended = false
      child.stdout.on('data', (text) => { stdout += text })
      child.stderr.on('data', (text) => { stderr += text })
      closed.then(() => { ended = true })
      try {
        if (block.includes('vipkv/socket.io')) {
          const socket = io(`http://127.0.0.1:${port}`, { transports: ['websocket'], reconnectionDelay: 100 }).emit('say', 'hello')
          let heard
          socket.on('say', (text) => { heard = text })
          await until('the server answers', () => ended || heard).finally(() => socket.close())
          assert.equal(heard, 'hello', stderr)
        } else {
          await until('the example ends', () => ended)
          assert.deepEqual({ code: child.exitCode, stdout }, { code: 0, stdout: expected }, `${block}\n${stdout}\n${stderr}`)
        }
      } finally {
        child.kill()
        await closed
      }
    }
  })
}
