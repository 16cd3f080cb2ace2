const tokensMax = 100, tokensPerSecond = 20

/**
 * Bounds the retries that an overloaded node has to refuse. The retry of a call that was shed takes a token, and returns it
 * unless it is shed again.
 */
export class RetryBudget {
  #spent = 0
  /** Up to when new tokens are counted in #spent. */
  #at = 0

  /** Takes a token, and returns false if there is none. */
  take(): boolean {
    const now = performance.now()
    this.#spent = Math.max(0, this.#spent - tokensPerSecond * (now - this.#at) / 1000)
    this.#at = now
    if (this.#spent + 1 > tokensMax) return false
    this.#spent++
    return true
  }

  refund(): void {
    this.#spent = Math.max(0, this.#spent - 1)
  }
}
