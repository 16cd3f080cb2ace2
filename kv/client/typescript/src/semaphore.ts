import { Queue } from './queue.js'
import { within } from './wait.js'

/** Limits how many tasks run at a time. Further ones wait in the order of their arrival. */
export class Semaphore {
  #free: number
  readonly #waiting = new Queue<() => void>()

  constructor(places: number) {
    this.#free = places
  }

  /** Takes a place. It returns a promise only if the caller must wait. */
  acquire(signal?: AbortSignal): Promise<undefined> | undefined {
    if (this.#free > 0) {
      this.#free--
      return undefined
    }
    return within<undefined>({ deadline: Infinity, signal }, (resolve) => {
      const admit = () => { resolve(undefined) }
      this.#waiting.push(admit)
      return () => { this.#waiting.delete(admit) }
    })
  }

  release(): void {
    const admit = this.#waiting.oldest
    if (admit) {
      this.#waiting.delete(admit)
      admit()
    } else {
      this.#free++
    }
  }
}
