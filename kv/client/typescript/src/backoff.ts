// What keeps many clients from overwhelming a cluster that is recovering. The bounds are in kv/client/testdata/outages.json.

/** A backoff begins anew after this time without a failure. A success does not reset it, because an overloaded cluster has some. */
const calmMs = 30_000
const spareGapMinMs = 1000, spareGapMaxMs = 16_000
/** During an outage, the time between a client's retries is up to this part of the outage so far. */
const outageDivisor = 5, retryGapMaxMs = 2000

/** Returns between half of a time and all of it. */
export function jitter(ms: number): number {
  return ms * (1 + Math.random()) / 2
}

/** Counts failures that follow each other closely. */
export class Backoff {
  failures = 0
  #last = -Infinity

  constructor(private readonly firstMs: number, private readonly maxMs: number) {}

  /** Counts a failure, and returns a pause that doubles each time. */
  nextMs(): number {
    if (performance.now() - this.#last > calmMs) this.failures = 0
    this.#last = performance.now()
    return jitter(Math.min(this.firstMs * 2 ** this.failures++, this.maxMs))
  }
}

/** Spaces the connections that a client opens beside those that have failed. */
export class SpareBudget {
  readonly #gaps = new Backoff(spareGapMinMs, spareGapMaxMs)
  #dueAt = 0

  /** `skipped` gaps pass before the first connection. */
  constructor(private readonly skipped: number) {}

  /** Reports whether the next connection is due, and counts it if so. */
  take(): boolean {
    if (performance.now() < this.#dueAt) return false
    this.#dueAt = performance.now() + this.#gaps.nextMs()
    return this.#gaps.failures > this.skipped
  }
}

/** Paces the retries of all calls of a client while none is served. One of them is enough to notice that the cluster is back. */
export class Outage {
  #began: number | undefined
  #lastFailure = 0
  #dueAt = 0

  failed(): void {
    if (performance.now() - this.#lastFailure > calmMs) this.end() // an idle client has not seen the last outage end
    this.#lastFailure = performance.now()
    this.#began ??= this.#lastFailure
  }

  end(): void {
    this.#began = undefined
    this.#dueAt = 0
  }

  get lasts(): boolean {
    return this.#began !== undefined
  }

  /** The time from the first failure to the latest one; 0 if there is no outage. */
  get durationMs(): number {
    return this.#lastFailure - (this.#began ?? this.#lastFailure)
  }

  /** Is like `allowsRetry`, but counts nothing. */
  get due(): boolean {
    return performance.now() >= this.#dueAt
  }

  /** Reports whether a retry may be sent now, and counts it if so. */
  allowsRetry(): boolean {
    const now = performance.now()
    if (now < this.#dueAt) return false
    this.#dueAt = now + jitter(Math.min((now - (this.#began ?? now)) / outageDivisor, retryGapMaxMs))
    return true
  }
}
