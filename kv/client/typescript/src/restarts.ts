import { Backoff } from './backoff.js'
import { TenantStateError, type VipkvError } from './errors.js'
import type { Pool } from './pool.js'
import { classify } from './retry.js'

/** Is added to a pause while the tenant is being replaced. */
const replacingMs = 500
/** Bounds a pause that a node asks for, or the reader would sleep through a raised quota. */
const advisedMaxMs = 5000

/** The pauses of one watch or consumer after transient errors. */
export class Restarts {
  readonly #backoff = new Backoff(100, 2000)

  constructor(private readonly pool: Pool, private readonly signal: AbortSignal | undefined) {}

  /** `wasRunning` is false if the error has kept the reader from starting. */
  async pause(err: unknown, wasRunning: boolean): Promise<void> {
    const replacing = err instanceof TenantStateError
    if (!wasRunning && !replacing) this.pool.reportStall(err as VipkvError)
    await this.pool.sleep(this.#backoff.nextMs() + (replacing ? replacingMs : Math.min(classify(err).pauseMs ?? 0, advisedMaxMs)), this.signal)
  }
}
