import { TimeoutError } from './errors.js'

/** When to stop waiting. */
export interface Bounds {
  /** On the clock of performance.now(). */
  deadline: number
  signal: AbortSignal | undefined
  /** Called at the deadline. If it returns a time in the future, that is the next deadline. */
  extended?: (() => number) | undefined
}

/** A deadline that is noticed this late shows that the event loop was blocked. */
const lateMs = 100
/** The loop is then expected to stay slow for a multiple of the delay. */
const slowFactor = 4, slowMaxMs = 30_000
let lastBlocked = -Infinity, slowUntil = 0

function noteDelay(ms: number): void {
  if (ms <= lateMs) return
  lastBlocked = performance.now()
  slowUntil = Math.max(slowUntil, lastBlocked + Math.min(slowFactor * ms, slowMaxMs))
}

/** Returns for how much longer the event loop is expected to be slow. */
export function slowLoopMs(): number {
  return Math.max(0, slowUntil - performance.now())
}

/** Reports whether the event loop was found blocked after a time. Timers then fire before requests are sent and answers are read. */
export function wasBlockedSince(time: number): boolean {
  return lastBlocked > time
}

const listeners = new WeakMap<AbortSignal, Set<() => void>>()

/**
 * Calls f when the signal aborts, unless the result was called before. Any number of calls can share a signal without
 * Node's warning about listeners.
 */
export function onAbort(signal: AbortSignal, f: () => void): () => void {
  let all = listeners.get(signal)
  if (!all) {
    const created = all = new Set()
    listeners.set(signal, created)
    signal.addEventListener('abort', () => { for (const g of created) g() }, { once: true })
  }
  all.add(f)
  return () => all.delete(f)
}

/**
 * Starts something, and waits for it within the bounds. `start` may return a function that gives it up. The promise
 * rejects with a TimeoutError or with the signal's reason.
 */
export function within<T>(
  { deadline, signal, extended }: Bounds,
  start: (resolve: (value: T) => void, reject: (err: unknown) => void) => (() => void) | undefined,
): Promise<T> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const done = () => {
      clearTimeout(timer)
      forget?.()
    }
    const fail = (err: unknown) => {
      done()
      reject(err)
    }
    const giveUp = (err: unknown) => {
      fail(err)
      cancel?.()
    }
    const expireAt = (time: number): NodeJS.Timeout => setTimeout(() => {
      noteDelay(performance.now() - time)
      const next = extended?.() ?? 0
      if (next > performance.now()) timer = expireAt(next)
      else giveUp(new TimeoutError('no answer in time'))
    }, Math.max(1, Math.ceil(time - performance.now())))
    let timer = deadline === Infinity ? undefined : expireAt(Math.max(deadline, performance.now()))
    const forget = signal && onAbort(signal, () => { giveUp(signal.reason) })
    let cancel: (() => void) | undefined
    try {
      cancel = start((value) => {
        done()
        resolve(value)
      }, fail)
    } catch (err) {
      fail(err)
    }
  })
}

/** Waits within the bounds for a promise that others may share. */
export function share<T>(bounds: Bounds, promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined) // the bounds may have ended already
  return within(bounds, (resolve, reject) => void promise.then(resolve, reject))
}
