import type { Caller } from './caller.js'
import { InvalidArgumentError, VipkvError } from './errors.js'
import { KV } from './gen/vipkv/v1/kv_pb.js'
import { idOf, type Range } from './reads.js'

/** Bounds the wait for a turn. The transaction then runs once without it. */
const waitMaxMs = 60_000
/** A read renews a turn of this age. Nothing does so in the background, so a stalled function loses it. */
const renewalMs = 1000
/** Bounds a renewal and a release. It allows for one attempt at a node that has failed. */
const callMaxMs = 2000
/** After this many runs, a turn that keeps growing is released, so that other writes get through. */
const runsMax = 3

/** @internal */
export interface TurnKeys {
  reads: Buffer[]
  scans: Range[]
  writes: Buffer[]
}

/**
 * @internal The locks with which a transaction that keeps losing blocks other writers. They only save runs. So if the cluster
 * refuses them, as before the end of an upgrade, the run goes ahead without them.
 */
export class TxnTurn {
  #owner: { id: Uint8Array } | undefined
  /** Since the last release. */
  readonly #asked: TurnKeys[] = []
  #renewedAt = 0
  #renewal: Promise<boolean> | undefined
  /** What the current run has locked. */
  held: TurnKeys | undefined
  /** Why the current run has no turn. */
  refusal: string | undefined
  /** The transaction was too slow for its turns, and must give up. */
  exhausted = false

  constructor(private readonly caller: Caller) {}

  /** For the commit. */
  get owner(): { id: Uint8Array } | undefined {
    return this.held && this.#owner
  }

  /** Waits for the turn on the keys of a run that has lost. The caller must call release. */
  async take(turn: TurnKeys, signal: AbortSignal | undefined): Promise<void> {
    // If the run has read other keys, the turn is kept. What has led the function to them then cannot change again.
    if (this.held && this.#asked.length < runsMax && readsOf(turn) !== readsOf(this.held)) {
      this.#asked.push(this.held = turn)
      if (await this.#renew(turn)) return
    }
    await this.release()
    const owner = this.#owner ??= { id: this.caller.pool.clock.newId() }
    this.#asked.push(turn)
    this.refusal = undefined
    try {
      for (const until = performance.now() + waitMaxMs; (this.#renewedAt = performance.now()) < until;) {
        if ((await this.caller.call(KV.method.lock, { owner, turn }, { signal, harmless: true, waitMs: 750 })).held) {
          this.held = turn
          return
        }
      }
      this.refusal = 'other transactions had the keys for a minute'
    } catch (err) {
      if (!(err instanceof VipkvError)) throw err
      this.refusal = err.message
      this.exhausted = err instanceof InvalidArgumentError && err.field === 'turn.duration'
    }
    await this.release()
  }

  /** Renews the turn if that is due. */
  async keep(): Promise<void> {
    if (this.held && performance.now() - this.#renewedAt >= renewalMs) await (this.#renewal ?? this.#renew(this.held))
  }

  async release(): Promise<void> {
    this.held = undefined
    await this.#renewal // or it would lock the keys again
    for (const turn of this.#asked.splice(0)) await this.#send({ turn, release: true })
  }

  #renew(turn: TurnKeys): Promise<boolean> {
    return this.#renewal = this.#send({ turn, renew: true }).finally(() => {
      this.#renewedAt = performance.now()
      this.#renewal = undefined
    })
  }

  /** Makes a call that does not wait, as a best effort. */
  #send(request: { turn: TurnKeys, renew?: boolean, release?: boolean }): Promise<boolean> {
    const options = { signal: AbortSignal.timeout(callMaxMs), harmless: true, ungated: true }
    return this.caller.call(KV.method.lock, { ...request, owner: this.#owner }, options).then(({ held }) => held, () => false)
  }
}

function readsOf({ reads, scans }: TurnKeys): string {
  return JSON.stringify([reads.map(idOf).sort(), scans.map(({ start, end }) => [idOf(start), idOf(end)])])
}
