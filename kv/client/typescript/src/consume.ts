// A consumer commits its position together with the effects of each batch. Of two commits from the same version of the
// cursor only one can take effect, so it is safe to load the cursor and go on after any unknown outcome. The cursor has
// the same format in all SDKs.
import * as args from './args.js'
import type { Caller, CallStart } from './caller.js'
import { type AnyChange, type ChangesOptions, type ChangesPage, readChanges, type WithAnnotations } from './changes.js'
import { actionOf, BatchError, deadLetter, type FailurePolicy, pauseOf, policyOf, refusesEveryBatch, refusesWrites } from './consume-failure.js'
import * as errors from './errors.js'
import { type RegisterConsumerResponse, Watch, type WatchTarget } from './gen/vipkv/v1/watch_pb.js'
import { Keys } from './keys.js'
import { Restarts } from './restarts.js'
import { isTransient } from './retry.js'
import { runTxn, type Tx } from './txn.js'

export interface ConsumeOptions extends args.CallOptions {
  /** The key that holds the consumer's position. Deleting it resets the consumer. */
  cursor: args.Data
  /** A new consumer begins with the keys or records that exist. Default: it begins now. */
  initialState?: boolean | undefined
  /** The most changes in one transaction. Default: 100. */
  limit?: number | undefined
  /** How far the consumer may fall behind, running or not: at most 7 days. Default: the setting consumer-hold. */
  holdMs?: number | undefined
  /** After a gap, go on with what exists instead of failing. Deletions and overwritten versions are missed. */
  resync?: boolean | undefined
  /** What to do if the function throws. Default: end with its error. */
  onFailure?: FailurePolicy | undefined
  /**
   * Called when the consumer goes on after a gap, or although the cluster has not registered it. After a promotion, a recovery
   * or a restore, the `cause` has the name BranchWarning: effects outside the store may be those of lost changes. Default:
   * process.emitWarning; a consumer with `holdMs` then fails if it is not registered.
   */
  onWarning?: ((warning: Error) => void) | undefined
}

/** @internal */
export const pollMs = 10_000
/** How often an idle consumer saves its token, and an unregistered one tries to register. */
const minuteMs = 60_000

/** @internal The consumer must load its cursor and register again, because the tenant may have been replaced. */
export class StartOver extends Error {}

/** Another consumer, or an attempt of unknown outcome, has changed the cursor. */
class CursorMoved extends Error {}

/** Wraps what the caller's function has thrown. */
class HandlerFailure extends Error {}

/** @internal */
export function isGap(err: unknown): err is errors.VipkvError {
  return err instanceof errors.GapError || err instanceof errors.BelowFloorError
}

/** Restates the refusal of a token for the cursor that holds it. */
function cursorError(err: unknown): unknown {
  if (!(err instanceof errors.InvalidArgumentError) || err.field !== 'token') return err
  if (err.reason !== 'belongs to another tenant') return errors.invalid('cursor', `${err.reason}; give each consumer a key of its own`)
  return new errors.GapError("the consumer's position is from before the tenant was restored, cloned, imported or replaced")
}

/** @internal */
export abstract class Consumer<T> {
  protected readonly o
  protected readonly cursor: Buffer
  /** Of the cursor; 0n if it does not exist. */
  protected version = 0n
  /** The cursor's value, or a later position if no change lies between them. */
  protected position: Buffer | undefined
  /** Undefined if the cursor has not been saved since it was loaded. */
  protected savedAt: number | undefined
  protected registered: RegisterConsumerResponse | undefined
  #saved: Buffer | undefined
  /** The cursor's version at the last gap. The tenant may have been replaced, so a gap counts only if it recurs after a load. */
  #gapAt = 0n
  #renewAt = 0
  #warnedUnregistered = false
  #branch = ''
  /** The tenant's when the cursor was loaded. No batch is from an earlier one. */
  #generation = 0n
  /** The limit while the consumer looks for the change that fails; 0 if it does not. */
  #narrowedTo = 0

  constructor(
    protected readonly caller: Caller, protected readonly target: WatchTarget, options: ConsumeOptions,
    private readonly handle: (tx: Tx, batch: T[]) => unknown, private readonly ofRecords: boolean,
  ) {
    this.o = {
      limit: 100,
      ...args.fields(options, {
        cursor: args.data, initialState: args.flag, limit: args.between(1, 10_000), holdMs: args.between(1, 7 * 86_400_000),
        resync: args.flag, onFailure: (value, name) => policyOf(value, name, target), onWarning: args.callable, signal: args.signal,
      }),
    }
    this.cursor = args.required(this.o.cursor, 'cursor')
    args.callable(handle, 'f')
  }

  /** Reads and processes one batch, or waits for one. */
  protected abstract step(): Promise<void>

  /** Fails with a gap if the consumer could not continue at its position. */
  protected abstract checkPosition(): Promise<void>

  async run(): Promise<never> {
    const restarts = new Restarts(this.caller.pool, this.o.signal)
    for (let begun = false; ;) {
      let loaded = false
      try {
        await this.load()
        for (begun = loaded = true; ;) {
          if (performance.now() >= this.#renewAt) await this.register()
          await this.step()
        }
      } catch (thrown) {
        this.o.signal?.throwIfAborted()
        const err = thrown instanceof HandlerFailure ? thrown.cause : thrown
        if (thrown instanceof CursorMoved) continue
        this.#renewAt = 0
        if (thrown instanceof StartOver) continue
        if (isGap(thrown) && loaded && !this.#isAtGap()) this.#gapAt = this.version
        else if (begun && isTransient(err)) await restarts.pause(err, loaded)
        else throw err
      }
    }
  }

  /** Reads the cursor. If that has vanished, its deletion resets the consumer, but a restore of an earlier time is a gap. */
  protected async load(): Promise<void> {
    const item = await new Keys(this.caller).get(this.cursor, { signal: this.o.signal })
    if (!item && this.version !== 0n) {
      await this.checkPosition()
      this.#renewAt = 0
    }
    if (item?.value.length === 0) throw errors.invalid('cursor', 'holds an empty value')
    this.version = item?.version ?? 0n
    this.position = this.#saved = item?.value
    this.savedAt = undefined
    this.#generation = this.caller.startCall().generation
  }

  protected changes(options: ChangesOptions): Promise<WithAnnotations<ChangesPage>> {
    return readChanges(this.caller, this.target, { ...options, signal: this.o.signal }).catch((err: unknown) => { throw cursorError(err) })
  }

  /** Tells the cluster of the consumer and its saved position, so that it keeps the changes after that. */
  protected async register(): Promise<void> {
    const { initialState, holdMs, signal } = this.o
    try {
      this.registered = await this.caller.call(Watch.method.registerConsumer,
        { cursor: this.cursor, target: this.target, position: this.#saved, initialState, holdMs: BigInt(holdMs ?? 0), records: this.ofRecords },
        { signal, harmless: true, ungated: true })
      this.#renewAt = performance.now() + this.#renewMs()
      this.#warnedUnregistered = false
    } catch (err) {
      if (!(err instanceof errors.VipkvError)) throw err
      const declined = err instanceof errors.TooLargeError || // too many consumers, or a cluster that is too old for them
        err.constructor === errors.VipkvError && (err.code === 'UNIMPLEMENTED' || err.code === 'FAILED_PRECONDITION')
      if (declined) this.registered = undefined
      else if (!isTransient(err) || err instanceof errors.TenantStateError || this.version === 0n) throw cursorError(err)
      this.#renewAt = performance.now() + minuteMs
      if (this.registered || this.#warnedUnregistered) return
      if (holdMs && !this.o.onWarning && !this.ofRecords) throw err
      this.#warnedUnregistered = true
      const lacks = this.ofRecords ? 'it cannot save its cursor at a full quota' : "its changes are kept only for the tenant's history"
      this.#warn(`is not registered, so ${lacks}`, err)
    }
  }

  /** The size of the next batch. */
  protected get limit(): number {
    return this.#narrowedTo || this.o.limit
  }

  protected saveIntervalMs(): number {
    return Math.min(minuteMs, this.#renewMs())
  }

  protected mayResync(): boolean {
    return this.o.resync === true && this.version !== 0n && this.#isAtGap()
  }

  /** Saves the position from which the consumer goes on after a gap. */
  protected async resync(position: Buffer, gap: Error): Promise<void> {
    await this.commit(position)
    this.#renewAt = 0
    this.#warn('goes on with what exists, after a gap', gap)
  }

  /**
   * Commits the effects of a batch together with the position after it, and follows the failure policy. If it splits the
   * batch, it leaves the cursor. `check` runs last in each transaction.
   */
  protected async deliver(position: Buffer, batch: T[], changes: AnyChange[], check?: () => Promise<void>): Promise<void> {
    const policy = this.o.onFailure, start = this.caller.startCall()
    for (let attempts = 1; ; attempts++) {
      let failure: BatchError
      try {
        await this.commit(position, async (tx) => {
          try {
            await this.handle(tx, [...batch])
          } catch (cause) {
            throw new HandlerFailure('', { cause })
          }
          await check?.()
        }, start)
        this.#widen()
        return
      } catch (thrown) {
        if (!policy || this.o.signal?.aborted) throw thrown
        const own = thrown instanceof HandlerFailure, cause = own ? thrown.cause : thrown
        if (own && isTransient(cause)) this.#report(new BatchError(changes, attempts, 'retry', cause)) // `run` tries again
        if (own ? isTransient(cause) || refusesEveryBatch(cause) : !refusesWrites(cause)) throw thrown
        failure = new BatchError(changes, attempts, actionOf(policy, attempts, changes.length, this.#narrowedTo > 0), cause)
      }
      if (failure.action !== 'retry') return this.#giveUp(failure, position, start, check)
      this.#report(failure)
      await this.caller.pool.sleep(pauseOf(policy, attempts), this.o.signal)
      if (performance.now() >= this.#renewAt) await this.register()
    }
  }

  /** Carries out an action other than 'retry'. */
  async #giveUp(failure: BatchError, position: Buffer, start: CallStart, check: (() => Promise<void>) | undefined): Promise<void> {
    const { action, allChanges: changes } = failure, stream = this.o.onFailure?.deadLetter
    if (action === 'stop') throw failure
    if (action === 'split') {
      this.#narrowedTo = changes.length >> 1
    } else {
      await this.commit(position, async (tx) => {
        if (stream) tx.append(stream, changes.flatMap((change) => deadLetter(this.cursor, change, failure)))
        await check?.()
      }, start)
      this.#widen()
    }
    this.#report(failure)
  }

  /** Doubles the limit after a success, until it is the usual one again. */
  #widen(): void {
    if ((this.#narrowedTo *= 2) >= this.o.limit) this.#narrowedTo = 0
  }

  #report(failure: BatchError): void {
    const { report = (err: Error) => { process.emitWarning(err) } } = this.o.onFailure ?? {}
    report(failure)
  }

  /** Saves a position together with the writes of `effects`, if the cursor is unchanged. */
  protected async commit(position: Buffer, effects?: (tx: Tx) => Promise<void>, start = this.caller.startCall()): Promise<void> {
    const { version } = await runTxn(this.caller, async (tx) => {
      if (((await tx.get(this.cursor))?.version ?? 0n) !== this.version) throw new CursorMoved()
      if (this.caller.startCall().generation !== this.#generation) throw new StartOver()
      tx.positionFrom = start
      await effects?.(tx)
      tx.put(this.cursor, position)
      if (this.registered) tx.cursor = this.cursor
    }, this.o.signal)
    if (this.version === 0n) this.#renewAt = 0 // the cluster drops a registration whose cursor does not appear soon
    this.version = version
    this.position = this.#saved = position
    this.savedAt = performance.now()
  }

  #renewMs(): number {
    return this.registered ? Math.max(Number(this.registered.renewMs), 1000) : minuteMs
  }

  #isAtGap(): boolean {
    return this.#gapAt === this.version && this.position === this.#saved
  }

  /** Reports a branch once. It precedes the branch's first batch, so a consumer that stops in between is told again. */
  protected warnOfBranch(which: string): void {
    if (which === this.#branch) return
    this.#branch = which
    const cause = new Error("the tenant's history has branched, so changes that were delivered may be lost, and new records may have their numbers")
    this.#warn(`goes on ${which}`, Object.assign(cause, { name: 'BranchWarning' }))
  }

  #warn(what: string, cause: Error): void {
    const warning = new Error(`the consumer "${this.cursor.toString()}" ${what}: ${cause.message}`, { cause })
    if (this.o.onWarning) this.o.onWarning(warning)
    else process.emitWarning(warning)
  }
}

/** @internal Its cursor holds a token. */
export class ChangeConsumer extends Consumer<AnyChange> {
  /** The last save lay before the present. That position may be old, so the present is saved too. */
  #midway = false

  protected async step(): Promise<void> {
    const { version, savedAt, limit, o: { initialState } } = this
    if (version === 0n && this.registered?.start.length) return this.commit(Buffer.from(this.registered.start)) // so the hold covers the first batch
    const waitMs = version !== 0n && savedAt !== undefined && !this.#midway ? Math.min(pollMs, this.saveIntervalMs()) : 0
    const page = await this.changes({ token: this.position, initialState, limit, waitMs, resync: this.mayResync() })
    if (page.resynced) return this.resync(page.token, page.resynced)
    if (page.branchedAt) this.warnOfBranch(`after the promotion at ${page.branchedAt}`)
    const changes = page.changes.filter((change) => !('key' in change && change.key.equals(this.cursor)))
    const due = savedAt === undefined || (this.#midway && !page.more) || performance.now() - savedAt >= this.saveIntervalMs()
    if (due || changes.length > 0) this.#midway = page.more
    if (changes.length > 0) return this.deliver(page.token, changes, changes)
    if (due) return this.commit(page.token)
    this.position = page.token
  }

  protected async checkPosition(): Promise<void> {
    await this.changes({ token: this.position, keysOnly: true, limit: 1 })
  }
}
