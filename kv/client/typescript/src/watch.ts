// Watches that have the same connection and credential share a call of Subscribe. The client always reads that call,
// and credit bounds what a node sends ahead of each watch's caller. So a slow caller loses nothing and delays no other.
import { create, toBinary } from '@bufbuild/protobuf'
import type { Attempt, Caller } from './caller.js'
import type { Connection, Duplex } from './connection.js'
import {
  fromCode, fromDetail, NotPrimaryError, ThrottledError, TooLargeError, UnauthenticatedError, UnavailableError, type VipkvError, withCallersStack,
} from './errors.js'
import * as pb from './gen/vipkv/v1/watch_pb.js'
import { Restarts } from './restarts.js'
import { isTransient, isUnreachable } from './retry.js'
import { type Bounds, within } from './wait.js'

/** The node's limit for one call. */
const watchesMax = 10_000
const windowBytes = 1 << 20
/** A node sends a message at least every 5 s. */
const silenceMs = 6000, silenceSpreadMs = 4000
/** The most starts in one message, each of which may have startBytesMax. */
const startsMax = 200
/** A larger start would end the call for all its watches. */
const startBytesMax = 20 << 10

const subscriptions = new WeakMap<Connection, Set<Subscription>>()

/** One watch on one call. */
export class Feed {
  readonly #queue: pb.WatchEvent[] = []
  #error: VipkvError | undefined
  #wake: (() => void) | undefined
  #owed = 0
  #begun = false

  constructor(private readonly subscription: Subscription, readonly id: bigint) {}

  push(event: pb.WatchEvent): void {
    const last = this.#queue.at(-1)
    if (event.error) {
      this.fail(fromDetail(event.error.detail, event.error.message) ?? fromCode(event.error.code || 1, event.error.message))
    } else if (last && this.#queue.length > 1 && event.bytes === 0 && event.changes.length === 0 && !event.sync) {
      this.#queue.splice(-1, 1, { ...last, token: event.token, resolved: event.resolved }) // the window does not bound mere progress
    } else {
      this.#queue.push(event)
      this.#begun = true
    }
    this.#wake?.()
  }

  fail(err: VipkvError): void {
    if (this.#begun && isUnreachable(err)) this.subscription.leaveNode() // the retry loop judges a start that fails
    this.#error ??= err
    this.#wake?.()
  }

  /** Returns the next event. The feed's error comes after all its events. */
  async next(bounds: Bounds): Promise<pb.WatchEvent> {
    for (;;) {
      bounds.signal?.throwIfAborted()
      const event = this.#queue.shift()
      if (event) return event
      if (this.#error) throw withCallersStack(this.#error, bounds.signal)
      await within<undefined>(bounds, (resolve) => {
        this.#wake = () => { resolve(undefined) }
        return undefined
      })
    }
  }

  /** Gives an event's bytes back to the window. */
  consumed(event: pb.WatchEvent): void {
    if ((this.#owed += event.bytes) < windowBytes / 4) return
    this.subscription.unsent().credit.push(create(pb.WatchCreditSchema, { id: this.id, bytes: this.#owed }))
    this.#owed = 0
  }

  stop(): void {
    this.subscription.remove(this)
  }
}

/** One call of Subscribe. It ends with its last watch. */
class Subscription {
  readonly feeds = new Map<bigint, Feed>()
  readonly authorization: string
  /** Makes further watches and calls begin elsewhere. */
  readonly leaveNode: () => void
  readonly #stream: Duplex<pb.SubscribeRequest>
  #unsent: pb.SubscribeRequest | undefined
  #lastId = 0n
  #ended = false

  constructor(caller: Caller, { node, connection, authorization }: Attempt, all: Set<Subscription>) {
    this.authorization = authorization
    this.leaveNode = () => {
      if (!connection.spent) caller.pool.avoid(node)
      node.suspect(connection, 'silent')
    }
    const silence = setTimeout(() => {
      this.#stream.cancel(new UnavailableError(`${node.address.name} has been silent for too long`))
    }, silenceMs + Math.random() * silenceSpreadMs)
    const move = () => {
      const reason = 'the watch leaves a slow node'
      this.#stream.cancel(Object.assign(new ThrottledError(reason), { reason, retryAfterMs: 0, overloaded: false }))
    }
    let generation = 0n
    this.#stream = connection.duplex(pb.Watch.method.subscribe, authorization, {
      opened: (ofNode) => { generation = ofNode },
      message: ({ events }) => {
        if (generation && generation < (caller.pool.primaries.of(authorization)?.generation ?? 0n)) {
          this.#stream.cancel(new NotPrimaryError('the tenant has a newer primary'))
          return
        }
        silence.refresh()
        for (const event of events) for (const id of event.ids) this.feeds.get(id)?.push(event)
        if (events.some((event) => event.changes.length > 0)) caller.checkPace(node, authorization) // an idle watch costs no calls
      },
      ended: (err) => {
        this.#ended = true
        clearTimeout(silence)
        all.delete(this)
        connection.watchMovers.delete(move)
        for (const feed of this.feeds.values()) feed.fail(err)
      },
    })
    all.add(this)
    connection.watchMovers.add(move)
  }

  add(start: pb.WatchStart): Feed {
    const feed = new Feed(this, ++this.#lastId)
    this.feeds.set(feed.id, feed)
    if (this.unsent().start.push({ ...start, id: feed.id }) >= startsMax) this.#flush()
    return feed
  }

  remove(feed: Feed): void {
    this.feeds.delete(feed.id)
    if (this.feeds.size === 0) {
      this.#stream.cancel(new UnavailableError('the last watch has ended'))
      return
    }
    const unsent = this.unsent(), at = unsent.start.findIndex((start) => start.id === feed.id)
    if (at >= 0) unsent.start.splice(at, 1)
    else unsent.cancel.push(feed.id)
  }

  /** Returns the message that is sent at the end of this turn of the event loop. */
  unsent(): pb.SubscribeRequest {
    if (!this.#unsent) setImmediate(() => { this.#flush() })
    return this.#unsent ??= create(pb.SubscribeRequestSchema)
  }

  #flush(): void {
    if (this.#unsent && !this.#ended) this.#stream.write(this.#unsent)
    this.#unsent = undefined
  }
}

/** Starts a watch on some node. It has begun only with its first event, which fixes where a restart continues. */
export async function startFeed(caller: Caller, start: pb.WatchStart, signal: AbortSignal | undefined): Promise<[Feed, pb.WatchEvent]> {
  const size = toBinary(pb.WatchStartSchema, start).length
  if (size > startBytesMax) {
    throw Object.assign(new TooLargeError(`target and token have ${size} bytes, and the limit is ${startBytesMax}`), { what: 'target and token', size, limit: startBytesMax })
  }
  return caller.run({
    signal,
    ungated: true,
    async send(attempt): Promise<[Feed, pb.WatchEvent]> {
      const all = subscriptions.get(attempt.connection) ?? new Set()
      subscriptions.set(attempt.connection, all)
      const shared = [...all].find((s) => s.authorization === attempt.authorization && s.feeds.size < watchesMax)
      const feed = (shared ?? new Subscription(caller, attempt, all)).add({ ...start, windowBytes })
      try {
        return [feed, await feed.next(attempt)]
      } catch (err) {
        feed.stop()
        throw err
      }
    },
  })
}

/**
 * Reports whether a watch that has begun should be started again. If its token has expired, the new start renews the
 * credential, or fails.
 */
export function mayRestart(err: unknown, wasRunning: boolean): boolean {
  return isTransient(err) || wasRunning && err instanceof UnauthenticatedError
}

/** Yields the events of a watch, and starts it again from the latest token whenever it is interrupted. */
export async function* follow(caller: Caller, start: pb.WatchStart, signal: AbortSignal | undefined): AsyncGenerator<pb.WatchEvent, never, undefined> {
  const restarts = new Restarts(caller.pool, signal)
  for (let begun = false; ;) {
    let feed: Feed | undefined, event: pb.WatchEvent
    try {
      [feed, event] = await startFeed(caller, start, signal)
      for (begun = true; ; event = await feed.next({ deadline: Infinity, signal })) {
        start = { ...start, token: event.token }
        yield event
        feed.consumed(event)
      }
    } catch (err) {
      if (!begun || !mayRestart(err, feed !== undefined)) throw err
      await restarts.pause(err, feed !== undefined)
    } finally {
      feed?.stop()
    }
  }
}
