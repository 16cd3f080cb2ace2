// The clusters that tools/clients/run.sh has started, and a proxy that makes faults between them and a client.
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import net from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { connect } from 'vipkv'

export const { VIPKV_TEST_DIR: dir, VIPKV_CHECKOUT: checkout } = process.env
const events = (name) => readFileSync(`${dir}/${name}.json`, 'utf8').trim().split('\n').map((line) => JSON.parse(line))
export const demo = events('demo')[0]
export const foreign = () => events('foreign')[0]
/** No test waits this long, unless it fails. */
export const patienceMs = 120_000
export const unique = (prefix) => `${prefix}/${randomUUID()}`
export const texts = (list, field) => list.map((element) => element && String(element[field]))

/** Returns a client that is closed after the test. */
export function open(t, options) {
  const db = connect({ endpoints: demo.endpoints, credential: demo.credential, timeoutMs: patienceMs, ...options })
  t.after(() => db.close())
  return db
}

export async function all(iterable) {
  const list = []
  for await (const element of iterable) list.push(element)
  return list
}

export async function until(what, condition) {
  for (const end = performance.now() + patienceMs; !await condition(); await sleep(25)) {
    if (performance.now() > end) throw new Error(`waited in vain until ${what}`)
  }
}

export async function vipkv(credential, ...args) {
  const flags = ['--endpoints', demo.endpoints.join(), '--timeout', '2m']
  return (await promisify(execFile)(process.env.VIPKV_BIN, [...args, ...flags], { env: { ...process.env, VIPKV_CREDENTIAL: credential } })).stdout
}

/** Waits until all nodes serve, and returns the index and the process of the one that leads the tenant's streams. */
export async function leader() {
  let index
  await until('the cluster is healthy', async () => {
    try {
      await vipkv(demo.admin_credential, 'status')
      const ranges = await vipkv(demo.admin_credential, 'range', 'list')
      index = [...ranges.matchAll(/^\d+ +demo .* v\d+\.c\d+ +(?:s(\d)|none)/gm)].at(-1)[1] - 1
    } catch {
      return false
    }
    return index >= 0
  })
  return { index, pid: events('demo').findLast((e) => e.event === 'restarted' && e.node === index + 1)?.pid ?? demo.pids[index] }
}

export class Proxy {
  /** Refuse new connections. */
  refusing = false
  /** Accept new connections, but pass nothing on them. */
  hanging = false
  accepted = 0
  /** Pass requests on, but no answers. */
  dropping = false
  /** What the client has sent on each connection. */
  sent = []
  /** Limits the answers on each connection, unless it is 0. */
  bytesPerMs = 0
  receivedBytes = 0
  #sockets = new Set()

  /** target is an endpoint, or a function that returns one for each connection. */
  static async start(t, target, host = '127.0.0.1', port = 0) {
    const proxy = new Proxy(), server = net.createServer({ noDelay: true }, (client) => proxy.#serve(client, target)).listen(port, host)
    await once(server, 'listening')
    proxy.endpoint = `${host}:${server.address().port}`
    t.after(() => {
      server.close()
      proxy.cut()
    })
    return proxy
  }

  #serve(client, target) {
    this.accepted++
    if (this.hanging) return this.#sockets.add(client.on('error', () => {}))
    if (this.refusing) return client.destroy()
    const [host, port] = (typeof target === 'function' ? target() : target).split(':'), node = net.connect({ host, port, noDelay: true }), sent = []
    this.sent.push(sent)
    client.on('data', (bytes) => sent.push(bytes)).pipe(node)
    node.on('data', (bytes) => {
      this.receivedBytes += bytes.length
      if (!this.dropping) client.write(bytes)
      if (this.bytesPerMs === 0) return
      node.pause()
      setTimeout(() => node.resume(), bytes.length / this.bytesPerMs)
    })
    for (const [socket, other] of [[client, node], [node, client]]) {
      this.#sockets.add(socket)
      socket.on('error', () => {}).on('close', () => {
        this.#sockets.delete(socket)
        other.destroy()
      })
    }
  }

  /** Passes nothing more on the present connections, but leaves them open. */
  forget() {
    for (const socket of this.#sockets) socket.unpipe().removeAllListeners('data')
  }

  /** Breaks all connections, and passes answers again. */
  cut() {
    for (const socket of this.#sockets) socket.destroy()
    this.dropping = false
  }
}

/** Returns a client with all endpoints that begins at one node. */
export async function openAt(t, index) {
  const proxies = await Promise.all(demo.endpoints.map((endpoint) => Proxy.start(t, endpoint)))
  proxies.forEach((proxy, i) => { proxy.refusing = i !== index })
  const db = open(t, { endpoints: proxies.map((proxy) => proxy.endpoint) })
  await db.get('any')
  for (const proxy of proxies) proxy.refusing = false
  return db
}
