import { ThrottledError, TimeoutError } from './errors.js'
import { type Bounds, within } from './wait.js'

const limitMin = 64
const cooldownMs = 250

/**
 * Limits a client's attempts in flight, so that an overloaded cluster does not spend its time on refusals and retries.
 * Further calls wait in the order of their arrival. The limit halves on overload, and grows slowly while calls wait.
 */
export class Gate {
  #limit: number
  #inFlight = 0
  #halvedAt = -Infinity
  readonly #waiting = new Set<() => void>()

  constructor(limit: number, private readonly limitMax: number) {
    this.#limit = limit
  }

  /** Takes a place. It returns a promise only if the caller must wait. */
  enter(bounds: Bounds): Promise<undefined> | undefined {
    if (this.#waiting.size === 0 && this.#inFlight < this.#limit) {
      this.#inFlight++
      return undefined
    }
    return within<undefined>(bounds, (resolve) => {
      const admit = () => { resolve(undefined) }
      this.#waiting.add(admit)
      return () => this.#waiting.delete(admit)
    }).catch((err: unknown) => {
      if (!(err instanceof TimeoutError)) throw err
      const reason = "not sent: the cluster cannot keep up with this client's calls"
      throw Object.assign(new ThrottledError(reason), { reason, retryAfterMs: cooldownMs })
    })
  }

  leave(overloaded: boolean): void {
    this.#inFlight--
    if (overloaded && performance.now() - this.#halvedAt >= cooldownMs) {
      this.#limit = Math.max(this.#limit / 2, limitMin)
      this.#halvedAt = performance.now()
    } else if (!overloaded && this.#waiting.size > 0) {
      this.#limit = Math.min(this.#limit + 0.1, this.limitMax)
    }
    for (const admit of this.#waiting) {
      if (this.#inFlight >= this.#limit) break
      this.#waiting.delete(admit)
      this.#inFlight++
      admit()
    }
  }
}
