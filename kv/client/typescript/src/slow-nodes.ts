// A node that is starved of CPU loses its leaders, but still passes calls on, slowly and without an error. So a client asks.
import { jitter } from './backoff.js'
import type { Connection } from './connection.js'
import { askGapMs, type Node, type Pool } from './pool.js'

/** How long another endpoint stands in for a slow one. If it fails, the client does not try to leave again within this time. */
const standInMs = 60_000
/** So many other endpoints are asked in one round. */
const candidatesMax = 3
/** The time between new connections to a slow endpoint doubles from askGapMs to this. */
const redialGapMaxMs = 160_000

/** Asks a node whether it is slow: on the given connection, or on any. */
type IsSlow = (node: Node, connection?: Connection) => Promise<boolean>

/** A slow node is better than one that is down or at a standby site, so the client moves only to one that has answered. */
export async function leaveIfSlow(pool: Pool, node: Node, isSlow: IsSlow): Promise<void> {
  if (!await isSlow(node)) {
    node.pace.redialAt = node.pace.redials = 0
    return
  }
  const others = pool.nodes.filter((other) => other !== node), first = Math.floor(Math.random() * others.length)
  for (const other of [...others.slice(first), ...others.slice(0, first)].slice(0, candidatesMax)) {
    if (await isSlow(other).catch(() => true)) continue
    node.pace.askAt = performance.now() + standInMs
    pool.move(node, other)
    node.moveWatches()
    return
  }
  // The endpoint may be a balancer, or a name with several addresses. But handshakes slow a node further, so they get rare.
  if (node.oneNode || !pool.sparesCanHelp || performance.now() < node.pace.redialAt) return
  node.pace.redialAt = performance.now() + jitter(Math.min(askGapMs * 2 ** node.pace.redials++, redialGapMaxMs))
  await node.redial(async (connection) => !await isSlow(node, connection))
}
