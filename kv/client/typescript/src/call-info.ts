// What a node is told about an attempt. The Go package proto/callinfo describes the protocol.
import { randomBytes } from 'node:crypto'

/** The shortest wait that a first attempt reports. */
const waitMinMs = 5

// All copies of @opentelemetry/api 1.x in a process share their state by these symbols. So this package needs no copy of its own.
const apiKey = Symbol.for('opentelemetry.js.api.1'), spanKey = Symbol.for('OpenTelemetry Context Key SPAN')

interface Span { spanContext(): { traceId: string, spanId: string, traceFlags: number } }
interface Api { context?: { active(): { getValue(key: symbol): Span | undefined } } }

/** The values of the headers vipkv-call and traceparent. Either may be empty. */
export interface AttemptInfo {
  attempt: string
  traceparent: string
}

/** Returns the header for OpenTelemetry's active span, or '' if there is none. */
function activeTraceparent(): string {
  const span = (globalThis as Record<symbol, Api | undefined>)[apiKey]?.context?.active().getValue(spanKey)?.spanContext()
  if (!span) return ''
  const header = `00-${span.traceId}-${span.spanId}-0${span.traceFlags & 1}`.toLowerCase()
  return /^[0-9a-f-]{55}$/.test(header) ? header : ''
}

/** Identifies one call across its attempts. */
export class CallInfo {
  readonly #traceparent = activeTraceparent()
  #id: string | undefined
  #attempts = 0

  /** The id for the call's error; undefined if nothing was sent. */
  get sentId(): string | undefined {
    return this.#attempts > 0 ? this.#id : undefined
  }

  /** Describes the attempt that begins now, or returns undefined if there is nothing to tell. */
  describe(elapsedMs: number, requestId: Uint8Array | undefined): AttemptInfo | undefined {
    const waited = this.#attempts > 0 || elapsedMs >= waitMinMs, traceparent = this.#traceparent
    const attempt = waited ? `${this.#id ??= newId(requestId)};retries=${this.#attempts};elapsed=${Math.floor(elapsedMs)}` : ''
    return attempt || traceparent ? { attempt, traceparent } : undefined
  }

  /** Counts a failed attempt that may have reached a node, and adopts the id that the node has chosen. */
  noteSent(chosen: string | undefined, requestId: Uint8Array | undefined): void {
    this.#attempts++
    this.#id = chosen ?? this.#id ?? newId(requestId)
  }
}

function newId(requestId: Uint8Array | undefined): string {
  return (requestId?.length === 16 ? Buffer.from(requestId.subarray(8)) : randomBytes(8)).toString('hex')
}
