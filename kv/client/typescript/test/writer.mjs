// writer.mjs TIMEOUT-SECONDS STREAM is a Program of the Go package chaos/suite/balancer/writertest.
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'vipkv'

const [seconds, stream] = process.argv.slice(2)
const db = connect({ timeoutMs: Number(seconds) * 1000 }), watch = db.watch({ stream })

/** @returns {Promise<void>} */
async function printChanges() {
  for await (const { changes } of watch) for (const { record } of changes) console.log(`watched ${record.body}`)
}

/** @returns {Promise<void>} */
async function append() {
  for (let n = 1; !process.stdin.readableEnded; n++) {
    console.log(`appended ${(await db.streams.append(stream, String(n))).lastSeq}`)
    await sleep(50)
  }
}

process.stdin.resume()
await watch.next()
await Promise.race([printChanges(), append()])
db.close()
