import { ThrottledError } from './errors.js'
import { Queue } from './queue.js'
import { RecentCalls } from './recent-calls.js'
import { onAbort } from './wait.js'

/**
 * The window grows by one with each answer, up to the node's advice or windowMax. A pipe holds a few more calls, for those that
 * were given up. It never has more than windowFirst places beyond twice the attempts in flight, so a long queue cannot pour
 * into a node at once.
 */
const windowFirst = 128, windowMax = 1000
/** Each attempt that the node sheds takes shedPlaces off the window, down to windowMin. Attempts outside pipes get no advice. */
const shedPlaces = 2, windowMin = 4
/** How long such an attempt keeps its place. Otherwise refusals, which are quick, would pass the whole queue to the node. */
const refusalHoldMs = 100
/** How long a node's advice holds. */
const adviceMs = 2000
/** Bounds the calls that wait at one gate. As many again may wait if each is the only one of its credential. */
const queueMax = 100_000
/** The pause that the error of an unsent call asks for. */
const unsentPauseMs = 500
/**
 * A party's newest call goes first if its queue would take more than this part of the time that this call can wait. From half
 * of that, the node is told that the calls are late.
 */
const standingShare = 1 / 4
/** Bounds the credentials whose shed calls a gate remembers until it can report them. */
const unsentPartiesMax = 4096

/** The calls of one credential at a gate. */
interface Party {
  credential: string
  running: number
  waiters: Queue<Waiter>
}

interface Waiter {
  patienceMs: number
  /** Stops the timer and the listener of the wait. */
  stop(): void
  resolve(turn: Turn): void
  reject(err: unknown): void
}

/** How an attempt has ended: with a result or a final error, refused for overload, or in any other way. */
export type Outcome = 'answered' | 'shed' | 'failed'

/** An attempt's place in the window. */
export interface Turn {
  readonly gate: Gate
  readonly party: Party
  readonly began: number
}

/**
 * Limits the attempts in flight at one node to the window that the node advises. Further calls wait here, where they cost
 * the node nothing, and fail unsent if their turn does not come in time. All clients of a pool share the gate, and their
 * credentials take turns.
 *
 * Only the node lowers the window. So no quota, missing key or stalled range of one tenant can shrink it.
 */
export class Gate {
  #advice: { from: object, window: number, until: number } | undefined
  #window = windowFirst
  #running = 0
  #waiting = 0
  /** Those with running or waiting calls. */
  readonly #parties = new Map<string, Party>()
  /**
   * Each party with waiting calls is in one of these queues. A quiet one that begins to wait within its share is fresh until
   * its next turn, and goes before the others. So it does not wait for a whole round of loud ones.
   */
  readonly #fresh = new Queue<Party>()
  readonly #rota = new Queue<Party>()
  readonly #recent = new RecentCalls()
  /** A moving average over the attempts that were answered. */
  #attemptMs = 0
  /** The shed calls that the node has not been told of, by credential. */
  readonly #unsent = new Map<string, number>()
  #late = false

  /** Takes note of the window in a message from a connection. 0 lifts the advice, unless another connection has given it. */
  advise(from: object, window: number): void {
    if (window > 0) this.#advice = { from, window: Math.min(window, windowMax), until: performance.now() + adviceMs }
    else if (this.#advice?.from === from) this.#advice = undefined
  }

  /** Returns a turn if the call need not wait. The caller ends each turn with `leave`. */
  tryEnter(credential: string): Turn | undefined {
    const party = this.#partyOf(credential)
    if (this.#running < this.#window || party.waiters.size === 0 && this.#isOwed(party)) {
      if (this.#advice) this.#recent.add(credential)
      return this.#start(party)
    }
    this.#forget(party)
    return undefined
  }

  /** Waits for a turn, after `tryEnter` has found none. It fails with a ThrottledError, or with the signal's reason. */
  wait(credential: string, patienceMs: number, signal: AbortSignal | undefined): Promise<Turn> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      const party = this.#partyOf(credential), { waiters } = party
      const timer = setTimeout(() => { this.#shed(party, waiter) }, Math.max(1, Math.ceil(patienceMs)))
      const forget = signal && onAbort(signal, () => { this.#fail(party, waiter, signal.reason) })
      const stop = () => {
        clearTimeout(timer)
        forget?.()
      }
      const waiter: Waiter = { patienceMs, stop, resolve, reject }
      const quiet = this.#recent.add(credential)
      if (waiters.size === 0) (quiet && party.running <= this.#share() ? this.#fresh : this.#rota).push(party)
      waiters.push(waiter)
      if (++this.#waiting > (waiters.size > 1 ? queueMax : 2 * queueMax)) this.#shed(party, waiters.oldest ?? waiter)
    })
  }

  /** Ends a turn. */
  leave(turn: Turn, outcome: Outcome): void {
    if (outcome === 'shed') setTimeout(() => { this.#release(turn, outcome) }, refusalHoldMs).unref()
    else this.#release(turn, outcome)
  }

  /** Returns how many calls of a credential were shed since the last report. The caller tells the node. */
  takeUnsent(credential: string): number {
    const calls = this.#unsent.get(credential) ?? 0
    if (calls > 0) this.#unsent.delete(credential)
    return calls
  }

  /** Reports whether the waiting calls have been late since the last report. The caller tells the node. */
  takeLate(): boolean {
    const late = this.#late
    this.#late = false
    return late
  }

  #release({ party, began }: Turn, outcome: Outcome): void {
    const now = performance.now()
    if (outcome === 'shed') {
      this.#window = Math.max(this.#window - shedPlaces, windowMin)
    } else if (outcome === 'answered') {
      this.#attemptMs += (now - began - this.#attemptMs) / 16
      this.#window++
    }
    if (this.#advice && now >= this.#advice.until) this.#advice = undefined
    this.#window = Math.min(this.#window, 2 * this.#running + windowFirst, this.#advice?.window ?? windowMax)
    if (!this.#advice && this.#waiting === 0 && this.#unsent.size > 0) this.#unsent.clear() // the overload is over
    party.running--
    this.#running--
    for (let quiet; (quiet = this.#fresh.oldest) && this.#isOwed(quiet);) this.#admit(quiet)
    while (party.waiters.size > 0 && this.#isOwed(party)) this.#admit(party)
    for (let next; this.#running < this.#window && (next = this.#next());) this.#admit(next)
    this.#forget(party)
  }

  /** Returns the party whose turn it is. If each call has its own credential, it is the queue of fresh ones that stands. */
  #next(): Party | undefined {
    const { oldest, newest, size } = this.#fresh
    const stands = this.#attemptMs * size / this.#window > (newest?.waiters.oldest?.patienceMs ?? 0) * standingShare
    return (stands ? newest : oldest) ?? this.#rota.oldest
  }

  #partyOf(credential: string): Party {
    let party = this.#parties.get(credential)
    if (!party) this.#parties.set(credential, party = { credential, running: 0, waiters: new Queue() })
    return party
  }

  /** Drops a party if it has no calls. */
  #forget(party: Party): void {
    if (party.running + party.waiters.size === 0) this.#parties.delete(party.credential)
  }

  /** Returns half of an equal part of the window. */
  #share(): number {
    return Math.floor(this.#window / (2 * this.#parties.size))
  }

  /**
   * A party below its share may exceed the window, which the calls of a tenant with a stalled range may have filled. That
   * tenant may have a credential for each user, so while the node advises nothing, any party is owed one place.
   */
  #isOwed(party: Party): boolean {
    if (party.running === 0 && !this.#advice && this.#window >= windowFirst && this.#running < windowMax) return true
    return party.running < this.#share() && this.#running < Math.floor(1.5 * this.#window)
  }

  #start(party: Party): Turn {
    party.running++
    this.#running++
    return { gate: this, party, began: performance.now() }
  }

  /**
   * Gives a turn to one of the party's waiters. That is the oldest, unless the queue stands: in order of arrival, all calls
   * would then wait for nearly as long as they can, and the same number would be shed.
   */
  #admit(party: Party): void {
    const { oldest, newest, size } = party.waiters
    if (!oldest || !newest) return
    const waiter = this.#attemptMs * size / (party.running + 1) <= newest.patienceMs * standingShare ? oldest : newest
    this.#late ||= this.#attemptMs * this.#waiting / this.#window > waiter.patienceMs * standingShare / 2
    this.#dequeue(party, waiter)
    if (size > 1) {
      this.#unlist(party)
      this.#rota.push(party)
    }
    waiter.resolve(this.#start(party))
  }

  #shed(party: Party, waiter: Waiter): void {
    const calls = this.#unsent.get(party.credential) ?? 0, reason = "not sent, because the node cannot keep up with this client's calls"
    if (calls > 0 || this.#unsent.size < unsentPartiesMax) this.#unsent.set(party.credential, calls + 1)
    this.#fail(party, waiter, Object.assign(new ThrottledError(reason), { reason, retryAfterMs: unsentPauseMs, overloaded: true }))
  }

  #fail(party: Party, waiter: Waiter, err: unknown): void {
    this.#dequeue(party, waiter)
    this.#forget(party)
    waiter.reject(err)
  }

  #dequeue(party: Party, waiter: Waiter): void {
    waiter.stop()
    party.waiters.delete(waiter)
    this.#waiting--
    if (party.waiters.size === 0) this.#unlist(party)
  }

  #unlist(party: Party): void {
    this.#fresh.delete(party)
    this.#rota.delete(party)
  }
}
