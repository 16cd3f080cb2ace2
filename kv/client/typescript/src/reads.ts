// The reads of keys that the client and its transactions have in common.
import * as args from './args.js'
import type { Caller } from './caller.js'
import { invalid, TooLargeError } from './errors.js'
import { type Item as ItemMessage, KV } from './gen/vipkv/v1/kv_pb.js'

/** A key with its value. */
export interface Item {
  key: Buffer
  value: Buffer
  /** The commit timestamp. 0n for what a transaction reads of its own writes. */
  version: bigint
  /** When the key expires, in milliseconds since 1970. */
  expiresMs: number | undefined
}

/** The keys with a prefix, or those from `start` up to but without `end`. What is left out is no bound. */
export interface Span {
  prefix?: args.Data | undefined
  start?: args.Data | undefined
  end?: args.Data | undefined
}

export interface ScanOptions extends Span {
  reverse?: boolean | undefined
  /** The most items in all. Default: no limit. */
  limit?: number | undefined
  /** Leave the values empty. */
  keysOnly?: boolean | undefined
}

/** @internal An empty end is no bound. */
export interface Range {
  start: Buffer
  end: Buffer
}

/** @internal */
export const spanChecks = { prefix: args.data, start: args.data, end: args.data }
/** @internal */
export const scanChecks = { ...spanChecks, reverse: args.flag, limit: args.natural, keysOnly: args.flag }

/** @internal With a prefix and bounds, the range is what they have in common. It is undefined if that is nothing. */
export function rangeOf({ prefix, start, end }: { prefix?: Buffer, start?: Buffer, end?: Buffer }): Range | undefined {
  const range: Range = { start: start ?? Buffer.alloc(0), end: end ?? Buffer.alloc(0) }
  if (prefix) {
    const after = Buffer.from(prefix.subarray(0, prefix.findLastIndex((byte) => byte !== 0xff) + 1))
    if (after.length > 0) after.writeUInt8(after.readUInt8(after.length - 1) + 1, after.length - 1)
    if (prefix.compare(range.start) > 0) range.start = prefix
    if (after.length > 0 && isBefore(after, range.end)) range.end = after
  }
  return isBefore(range.start, range.end) ? range : undefined
}

/** @internal Like rangeOf, for deletions, where a forgotten argument must not mean all keys. */
export function explicitRange(span: { prefix?: Buffer, start?: Buffer, end?: Buffer }): Range | undefined {
  if (!span.prefix && !span.start && !span.end) throw invalid('span', "needs a prefix, a start or an end; { prefix: '' } is all keys")
  return rangeOf(span)
}

/** @internal */
export function isBefore(key: Buffer, end: Buffer): boolean {
  return end.length === 0 || key.compare(end) < 0
}

/** @internal Returns a string that stands for a key in a Map, and sorts like it. */
export function idOf(key: Buffer): string {
  return key.toString('latin1')
}

/** @internal */
export function itemOf(key: Uint8Array, { value, version, expiresMs }: Omit<ItemMessage, 'key' | '$typeName'>): Item {
  return { key: Buffer.from(key), value: Buffer.from(value), version, expiresMs: expiresMs ? Number(expiresMs) : undefined }
}

/** @internal Reads any number of keys at one timestamp. 0n means now. After each page, `more` may end the read. */
export async function fetchMany(
  caller: Caller, keys: Buffer[], at: bigint, signal: AbortSignal | undefined, more?: (keys: number, items: ItemMessage[]) => Promise<boolean>,
): Promise<{ found: Map<string, Item>, at: bigint }> {
  const found = new Map<string, Item>()
  for (let from = 0, n = 1000; from < keys.length;) {
    n = Math.min(n, keys.length - from)
    try {
      const page = await caller.call(KV.method.batchGet, { keys: keys.slice(from, from + n), at }, { signal })
      for (const item of page.items.map((i) => itemOf(i.key, i))) found.set(idOf(item.key), item)
      at = page.at
      from += n
      if (more && !await more(n, page.items)) break
    } catch (err) {
      if (!(err instanceof TooLargeError) || n === 1) throw err
      n >>= 1 // the values do not fit into one answer
    }
  }
  return { found, at }
}
