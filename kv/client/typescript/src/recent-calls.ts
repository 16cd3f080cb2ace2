/** The time after which the counts are halved. */
const halfLifeMs = 5000
/** Bounds the credentials that are counted. */
const credentialsMax = 4096

/**
 * Counts the calls at a gate whose window is short. Among many credentials, even a loud one seldom has two calls waiting, so
 * only its past tells it from a quiet one.
 */
export class RecentCalls {
  readonly #calls = new Map<string, number>()
  #total = 0
  #halvedAt = 0

  /** Counts a call. It returns true if its credential has had at most half as many as the average one. */
  add(credential: string): boolean {
    const now = performance.now(), halvings = Math.floor((now - this.#halvedAt) / halfLifeMs)
    if (halvings > 0) {
      this.#halvedAt = now
      this.#total = 0
      for (const [other, calls] of this.#calls) {
        const left = Math.floor(calls / 2 ** halvings)
        if (left > 0) this.#calls.set(other, left)
        else this.#calls.delete(other)
        this.#total += left
      }
    }
    const calls = this.#calls.get(credential) ?? 0, quiet = 2 * calls * this.#calls.size <= this.#total
    if (calls > 0 || this.#calls.size < credentialsMax) {
      this.#calls.set(credential, calls + 1)
      this.#total++
    }
    return quiet
  }
}
