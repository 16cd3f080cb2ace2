// Keeps writes to one target in the order in which the application began them. A node runs calls side by side, and a retry
// may go to another node, so a write makes its own attempts only when the earlier ones to its targets have ended. Before that,
// it may follow one of them in a sequence (order-sequences.ts).
import type { Message } from '@bufbuild/protobuf'
import { AmbiguousError, ThrottledError, TimeoutError, VipkvError } from './errors.js'
import type { Sequence } from './order-sequences.js'
import type { Target } from './order-targets.js'
import { Queue } from './queue.js'
import { classify } from './retry.js'
import { within } from './wait.js'

/** Bounds the writes that wait for one target. */
const waitingMax = 100_000
/** A write with less time left, or less than a quarter of its timeout, is not sent. It would probably end in doubt. */
const sendMarginMs = 1000
/** The followers of a failed write were sent in vain. So their number halves with a failure, and grows by a share of each success. */
const followersAtFirst = 64, followersMax = 256, followersGrowth = 0.25

/** A waiting write. */
export interface Follower {
  readonly request: Message
  /** It has been part of a sequence. */
  readonly sent: boolean
  /** Adds the write to a sequence, or returns false. */
  follow(sequence: Sequence): boolean
}

/** One write, or consecutive ones that commute and so run together. */
interface Stage {
  commuting: Target['commuting']
  places: Set<Place>
}

/** The unfinished writes to one target. Those of the oldest stage may run. */
class Lane {
  readonly stages = new Queue<Stage>()
  size = 0
  /** When the cluster last carried out one of them, or refused it for good. */
  answeredAt = -Infinity
  /** Why the last write without such an answer has failed. */
  failure: unknown
  /** Since the last answer, a write has failed that had less than half of its timeout. */
  rushed = false
  /** When a batch last gave this target up, while others of its targets answered. */
  givenUpAt = -Infinity
  /** How many writes may follow the next one in a sequence. */
  followers = followersAtFirst

  constructor(readonly name: string) {}
}

/** A write's place in the lanes of its targets. It waits only for earlier writes, so there are no deadlocks. */
export class Place {
  readonly began = performance.now()
  readonly stages = new Map<Lane, Stage>()
  /** The number of lanes in which it is not yet first. */
  blocked = 0
  wake: (() => void) | undefined
  follower: Follower | undefined

  /** Other writes wait for this one. */
  get followed(): boolean {
    return [...this.stages].some(([lane, stage]) => lane.stages.newest !== stage)
  }

  lengthenSequences(): void {
    for (const lane of this.stages.keys()) lane.followers = Math.min(lane.followers + followersGrowth, followersMax)
  }

  /** Notes that a sequence of this length has failed. */
  shortenSequences(length: number): void {
    for (const lane of this.stages.keys()) lane.followers = Math.max(2, Math.min(lane.followers, length) / 2)
  }
}

/** The order of all clients from one call of `connect`. */
export class WriteOrder {
  readonly #lanes = new Map<string, Lane>()

  constructor(readonly timeoutMs: number) {}

  /** Puts a write behind the earlier ones of the same writer. The caller must pass the result to `run`. */
  enter(writer: string, targets: Target[]): Place {
    const place = new Place()
    for (const target of targets) {
      const name = laneName(writer, target), lane = this.#lanes.get(name) ?? new Lane(name), { commuting } = target
      if (place.stages.has(lane)) continue // the node refuses a target that is named twice
      if (lane.size > waitingMax) {
        this.#leave(place)
        const reason = `not sent, because ${waitingMax} writes wait for the same key, stream or sender: write less often, or connect with ordered: false`
        throw Object.assign(new ThrottledError(reason), { reason, retryAfterMs: 1000, overloaded: false, locked: false })
      }
      let stage = lane.stages.newest
      if (!commuting || stage?.commuting !== commuting) lane.stages.push(stage = { commuting, places: new Set() })
      if (stage !== lane.stages.oldest) place.blocked++
      stage.places.add(place)
      place.stages.set(lane, stage)
      if (lane.size++ === 0) this.#lanes.set(name, lane)
    }
    return place
  }

  /** Returns a place in the last stage of a target. */
  last(writer: string, target: Target): Place | undefined {
    const [place] = this.#lanes.get(laneName(writer, target))?.stages.newest?.places ?? []
    return place
  }

  /** Passes the writes that can follow a running one in a sequence to `take`, in their order, until that returns false. */
  takeFollowers(first: Place, take: (follower: Follower) => boolean): void {
    const taken = new Set([first]), max = [...first.stages.keys()].reduce((n, lane) => Math.min(n, lane.followers), followersMax)
    for (let next = nextAfter(first, taken); next?.follower && taken.size <= max && take(next.follower); next = nextAfter(next, taken)) taken.add(next)
  }

  /** Records that the batch in progress got no final answer for one of its targets. */
  giveUp(writer: string, target: Target): void {
    const lane = this.#lanes.get(laneName(writer, target))
    if (lane) lane.givenUpAt = performance.now()
  }

  /** Reports whether a batch had waited for half of its timeout when an earlier one gave the target up. */
  waitedInVain(writer: string, target: Target, began: number): boolean {
    return (this.#lanes.get(laneName(writer, target))?.givenUpAt ?? -Infinity) - began > this.timeoutMs / 2
  }

  /** Calls `write` when the place is first in all its lanes. `spentMs` is the part of the timeout that the wait has used. */
  async run<T>(place: Place, signal: AbortSignal | undefined, write: (spentMs: number) => Promise<T>): Promise<T> {
    try {
      const spentMs = place.blocked > 0 ? await this.#wait(place, signal) : 0
      try {
        const answer = await write(spentMs)
        noteAnswer(place)
        return answer
      } catch (err) {
        const { retry, maybeDone } = classify(err)
        if (!retry && !maybeDone) noteAnswer(place)
        else noteFailure(place, err, spentMs > this.timeoutMs / 2)
        throw err
      }
    } finally {
      this.#leave(place)
    }
  }

  /**
   * A long queue that moves must not time out, and one that is stuck must not take a timeout for each write. So the wait counts
   * only since the last answer. It needs no timer, because the writes ahead have their own.
   */
  async #wait(place: Place, signal: AbortSignal | undefined): Promise<number> {
    await within({ deadline: Infinity, signal }, (resolve): undefined => { place.wake = () => { resolve(undefined) } })
    const lanes = [...place.stages.keys()]
    const spentMs = performance.now() - lanes.reduce((since, lane) => Math.max(since, lane.answeredAt), place.began)
    // While writes keep coming, the oldest has little more than the margin. If the cluster needs longer, none would succeed again.
    const marginMs = lanes.some((lane) => lane.rushed) ? this.timeoutMs / 2 : Math.min(sendMarginMs, this.timeoutMs / 4)
    if (this.timeoutMs - spentMs >= marginMs) return spentMs
    const cause = lanes.find((lane) => lane.failure)?.failure
    if (cause instanceof VipkvError && !(cause instanceof AmbiguousError)) throw cause
    throw notSent()
  }

  #leave(place: Place): void {
    for (const [lane, stage] of place.stages) {
      if (--lane.size === 0) this.#lanes.delete(lane.name)
      stage.places.delete(place)
      if (stage.places.size > 0) continue
      const before = lane.stages.oldest
      lane.stages.delete(stage)
      const first = lane.stages.oldest
      if (first && first !== before) for (const next of first.places) if (--next.blocked === 0) next.wake?.()
    }
  }
}

/**
 * Returns a write that waits only for those in `taken`. It shares a target with `last`, since a sequence must not make a write
 * wait for one that does not concern it.
 */
function nextAfter(last: Place, taken: Set<Place>): Place | undefined {
  const tried = new Set<Place>()
  for (const [lane, stage] of last.stages) {
    // The others of its own stage come first. Those with further targets may have to wait for other ranges.
    const sibling = stage === lane.stages.oldest ? undefined : firstOutside(stage, taken)
    const next = sibling ?? firstOutside(lane.stages.after(stage), taken)
    if (!next || tried.has(next) || sibling && sibling.stages.size + last.stages.size > 2) continue
    if ([...next.stages].every(([{ stages }, own]) => !firstOutside(stages.before(own), taken))) return next
    tried.add(next)
  }
  return undefined
}

function firstOutside(stage: Stage | undefined, taken: Set<Place>): Place | undefined {
  for (const place of stage?.places ?? []) if (!taken.has(place)) return place
  return undefined
}

export function notSent(): TimeoutError {
  return new TimeoutError('not sent, because an earlier write to the same key, stream or sender got no answer in time')
}

function laneName(writer: string, target: Target): string {
  return `${writer.length} ${writer}${target.name}`
}

function noteAnswer(place: Place): void {
  for (const lane of place.stages.keys()) [lane.answeredAt, lane.failure, lane.rushed] = [performance.now(), undefined, false]
}

function noteFailure(place: Place, err: unknown, rushed: boolean): void {
  for (const lane of place.stages.keys()) {
    lane.failure = err
    lane.rushed ||= rushed
  }
}
