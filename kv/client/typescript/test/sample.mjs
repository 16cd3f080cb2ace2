// Prints the states of a device with three conversations, for make sample. Arguments: ENDPOINT CREDENTIAL SDKS.
import { createRequire } from 'node:module'

const [endpoint, credential, sdks] = process.argv.slice(2)
const { connect, FollowState, SyncState } = createRequire(import.meta.url)(`${sdks}/typescript`)
const db = connect({ endpoints: [endpoint], credential, timeoutMs: 120_000 }), sync = new SyncState(), follow = new FollowState()
const missing = new Set()
for await (const update of db.conversations.sync('dora', sync)) missing.add(update.stream)
for await (const update of db.conversations.followInbox('dora', follow)) {
  if (missing.delete(update.stream) && missing.size === 0) break
}
console.log(JSON.stringify({ sync, follow }))
await db.close()
