// A node that is starved of CPU loses its leaders, but still passes calls on, slowly and without an error. So a client asks.
import type { Node, Pool } from './pool.js'

const askGapMs = 10_000
/** How long another endpoint stands in for a slow one. If it fails, the client does not try to leave again within this time. */
const standInMs = 60_000
/** So many other endpoints are asked in one round. */
const candidatesMax = 3

/** What a client knows about the pace of one endpoint. */
export class Pace {
  askAt: number | undefined
  standIn: Node | undefined

  /** Reports whether the endpoint, which has just served a call, should be asked now. */
  takeTurn(): boolean {
    const now = performance.now()
    if (now < (this.askAt ??= now + askGapMs)) return false
    this.askAt = now + askGapMs
    this.standIn = undefined
    return true
  }

  /** Returns the endpoint that gets the calls for this one. */
  currentStandIn(now: number): Node | undefined {
    return now < (this.askAt ?? 0) ? this.standIn : undefined
  }
}

/** A slow node is better than one that is down or at a standby site, so the client moves only to one that has answered. */
export async function leaveIfSlow(pool: Pool, node: Node, isSlow: (node: Node) => Promise<boolean>): Promise<void> {
  if (!await isSlow(node)) return
  const others = pool.nodes.filter((other) => other !== node), first = Math.floor(Math.random() * others.length)
  for (const other of [...others.slice(first), ...others.slice(0, first)].slice(0, candidatesMax)) {
    if (await isSlow(other).catch(() => true)) continue
    node.pace.askAt = performance.now() + standInMs
    pool.move(node, other)
    return
  }
}
