// Checks of the caller's arguments. JavaScript callers have no compiler, and a misspelt condition that is ignored would
// turn a conditional write into an unconditional one.
import { invalid } from './errors.js'

/** A key, a value or a body. A string stands for its UTF-8 bytes. */
export type Data = string | Uint8Array

export interface CallOptions {
  /** Ends the call with the signal's reason, or with an AmbiguousError if a write may have been sent. */
  signal?: AbortSignal | undefined
}

export interface WriteOptions extends CallOptions {
  /** From `newRequestId`. Only needed to repeat a write after a restart of your process. */
  requestId?: Uint8Array | undefined
}

type Check<T> = (value: unknown, name: string) => T
export type Checked<S> = { [K in keyof S]?: S[K] extends Check<infer T> ? T : never }

function kindOf(value: unknown): string {
  return value === null ? 'null' : Array.isArray(value) ? 'an array' : typeof value
}

export function text(value: unknown, name: string): string {
  if (typeof value !== 'string') throw invalid(name, `must be a string, not ${kindOf(value)}`)
  if (!value.isWellFormed()) throw invalid(name, 'has a lone surrogate, which UTF-8 cannot encode')
  return value
}

/** Returns a copy, so that the caller may reuse its buffer while the call is retried. */
export function data(value: unknown, name: string): Buffer {
  if (value instanceof Uint8Array) return Buffer.from(value)
  if (typeof value !== 'string') throw invalid(name, `must be a string or a Uint8Array, not ${kindOf(value)}`)
  return Buffer.from(text(value, name))
}

/** A token, an epoch or an id, which a conversion to a string would have damaged. */
export function opaque(value: unknown, name: string): Buffer {
  if (!(value instanceof Uint8Array)) throw invalid(name, `must be a Uint8Array, not ${kindOf(value)}`)
  return Buffer.from(value)
}

export function flag(value: unknown, name: string): boolean {
  if (typeof value !== 'boolean') throw invalid(name, `must be true or false, not ${kindOf(value)}`)
  return value
}

/** Returns the check for a whole number from min to max. */
export function between(min: number, max: number): Check<number> {
  return (value, name) => {
    if (typeof value === 'number' && Number.isInteger(value) && min <= value && value <= max) return value
    const got = typeof value === 'number' ? String(value) : kindOf(value)
    throw invalid(name, `must be a whole number from ${min} to ${max}, not ${got}`)
  }
}

/** A limit or a wait. */
export const count = between(0, 2 ** 31 - 1)
export const positive = between(1, 2 ** 31 - 1)
export const natural = between(0, Number.MAX_SAFE_INTEGER)

/** A sequence number, a time or a duration, for a field of 64 bits. */
export function wide(value: unknown, name: string): bigint {
  return BigInt(natural(value, name))
}

/** A time to live. The cluster takes 0 for "forever", which a caller whose countdown has run out does not mean. */
export function lifetime(value: unknown, name: string): bigint {
  if (value === 0) throw invalid(name, 'must not be 0; leave it out to keep the key forever')
  return wide(value, name)
}

export function versionOrZero(value: unknown, name: string): bigint {
  if (typeof value !== 'bigint') {
    throw invalid(name, `must be a bigint, not ${kindOf(value)}: versions and timestamps do not fit into a number`)
  }
  if (BigInt.asUintN(64, value) !== value) throw invalid(name, 'is not a version or a timestamp')
  return value
}

export function version(value: unknown, name: string): bigint {
  if (value === 0n) throw invalid(name, 'must not be 0n; to write only if a key is missing, use ifAbsent')
  return versionOrZero(value, name)
}

/** The value of a counter. */
export function integer(value: unknown, name: string): bigint {
  if (typeof value !== 'bigint') return BigInt(between(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)(value, name))
  if (BigInt.asIntN(64, value) !== value) throw invalid(name, 'does not fit into 64 bits')
  return value
}

export function signal(value: unknown, name: string): AbortSignal {
  if (!(value instanceof AbortSignal)) throw invalid(name, `must be an AbortSignal, not ${kindOf(value)}`)
  return value
}

export function requestId(value: unknown, name: string): { id: Buffer } {
  const id = opaque(value, name)
  if (id.length !== 16) throw invalid(name, 'must have 16 bytes; make it with newRequestId()')
  return { id }
}

export function callable(value: unknown, name: string): (...values: unknown[]) => unknown {
  if (typeof value !== 'function') throw invalid(name, `must be a function, not ${kindOf(value)}`)
  return value as (...values: unknown[]) => unknown
}

export function list<T>(check: Check<T>): Check<T[]> {
  return (value, name) => {
    if (!Array.isArray(value)) throw invalid(name, `must be an array, not ${kindOf(value)}`)
    return Array.from(value, (element, i) => check(element, `${name}[${i}]`))
  }
}

/** Checks each property of an object, and refuses unknown ones. Those that are undefined are left out. */
export function fields<S extends Record<string, Check<unknown>>>(given: unknown, checks: S, name = 'options'): Checked<S> {
  const checked: Record<string, unknown> = {}
  if (given === undefined) return checked as Checked<S>
  if (kindOf(given) !== 'object') throw invalid(name, `must be an object, not ${kindOf(given)}`)
  for (const [key, value] of Object.entries(given as object)) {
    const check = Object.hasOwn(checks, key) ? checks[key] : undefined
    if (!check) throw invalid(name, `has the unknown property "${key}"; the known ones are ${Object.keys(checks).join(', ')}`)
    if (value !== undefined) checked[key] = check(value, name === 'options' ? key : `${name}.${key}`)
  }
  return checked as Checked<S>
}

export function required<T>(value: T | undefined, name: string): T {
  if (value === undefined) throw invalid(name, 'is missing')
  return value
}
