interface Link<T> {
  value: T
  older: Link<T> | undefined
  newer: Link<T> | undefined
}

/** A set in the order of insertion. All operations take constant time, also at the newest end, which a Set cannot reach. */
export class Queue<T> {
  readonly #links = new Map<T, Link<T>>()
  #oldest: Link<T> | undefined
  #newest: Link<T> | undefined

  get size(): number {
    return this.#links.size
  }

  get oldest(): T | undefined {
    return this.#oldest?.value
  }

  get newest(): T | undefined {
    return this.#newest?.value
  }

  /** Returns the value that was added next after one that is in the queue. */
  after(value: T): T | undefined {
    return this.#links.get(value)?.newer?.value
  }

  before(value: T): T | undefined {
    return this.#links.get(value)?.older?.value
  }

  /** Adds a value that is not in the queue. */
  push(value: T): void {
    const link: Link<T> = { value, older: this.#newest, newer: undefined }
    if (this.#newest) this.#newest.newer = link
    else this.#oldest = link
    this.#links.set(value, this.#newest = link)
  }

  /** Removes a value, if it is in the queue. */
  delete(value: T): void {
    const link = this.#links.get(value)
    if (!link) return
    this.#links.delete(value)
    if (link.older) link.older.newer = link.newer
    else this.#oldest = link.newer
    if (link.newer) link.newer.older = link.older
    else this.#newest = link.older
  }
}
