// How the LangGraph checkpointer stores values of any size. A value's own key has a line of JSON, which is a Header, and
// the first bytes. Further parts have keys of their own, which readers reach only through the header.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Client } from './client.js'
import { ConditionFailedError, VipkvError } from './errors.js'
import type { Item } from './reads.js'

export interface Header {
  /** As the serializer has named it. */
  type: string
  /** The number of further parts. */
  parts: number
  /** Of a pending write. */
  channel?: string
  taskPath?: string
}

export interface Value {
  name: string[]
  header: Omit<Header, 'parts'>
  bytes: Uint8Array
  /** It must replace an existing value of that name. */
  replaces: boolean
}

interface Row {
  key: string
  value: Uint8Array
}

/** A value may have 1 MiB, and the first part shares that with its header. */
const partBytes = 1000 << 10
/** Values of up to this size in all take one commit. The rest of a commit's 16 MiB is left for keys and headers. */
const commitBytes = 12 << 20
/** The size of the commits of a larger write. */
const stageBytes = 4 << 20
const stageAttemptsMax = 8

export function headerOf({ value }: Item): Header {
  return JSON.parse(value.toString('utf8', 0, value.indexOf('\n'))) as Header
}

export class Values {
  readonly #client: Client
  readonly #prefix: string

  constructor(client: Client, prefix: string) {
    this.#client = client
    this.#prefix = prefix
  }

  key(...parts: string[]): string {
    return this.#prefix + parts.map((part) => `${encodeURIComponent(part)}/`).join('')
  }

  partsOf({ key }: Item): string[] {
    return key.toString().slice(this.#prefix.length).split('/').slice(0, -1).map(decodeURIComponent)
  }

  #partKey([thread = '', ...rest]: string[], n: number): string {
    return this.key(thread, 'x', ...rest, String(n))
  }

  /** Returns all bytes of the value that begins in an item. */
  async read(item: Item, at: bigint): Promise<Uint8Array> {
    const further = await this.#client.getMany(Array.from({ length: headerOf(item).parts }, (_, n) => this.#partKey(this.partsOf(item), n)), { at })
    return new Uint8Array(Buffer.concat([item.value.subarray(item.value.indexOf('\n') + 1), ...further.map((part) => {
      if (!part) throw new VipkvError(`a part of ${item.key.toString()} has been deleted`)
      return part.value
    })]))
  }

  /** Like add, for values that are the same whenever they are written, unless they have `replaces`. That saves a read. */
  async put(values: Value[]): Promise<void> {
    if (isLarge(values)) return this.#addLarge(values)
    await this.#client.commit({ mutations: values.flatMap((value) => this.#rows(value, partBytes)) })
  }

  /** Stores the values that are new or have `replaces`, all or none. */
  async add(given: Value[]): Promise<void> {
    const values = [...new Map(given.map((value) => [this.key(...value.name), value])).values()]
    if (isLarge(values)) return this.#addLarge(values)
    await this.#client.txn(async (tx) => {
      const existing = await tx.getMany(values.map(({ name }) => this.key(...name)))
      for (const row of values.flatMap((value, i) => value.replaces || !existing[i] ? this.#rows(value, partBytes) : [])) tx.put(row.key, row.value)
    })
  }

  /** Backs off and starts again if somebody writes or deletes the same values meanwhile. */
  async #addLarge(values: Value[]): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const began = performance.now()
      try {
        await this.#stageAndCommit(values)
        return
      } catch (err) {
        if (!(err instanceof ConditionFailedError) || attempt === stageAttemptsMax) throw err
      }
      await sleep(Math.random() * attempt * (performance.now() - began))
    }
  }

  /**
   * Writes the parts of new values first, and then all headers in one commit. Parts are staged only while their header
   * is absent, so no visible value changes. The last commit requires each part to be as it was staged.
   */
  async #stageAndCommit(values: Value[]): Promise<void> {
    const existing = await this.#client.getMany(values.map(({ name }) => this.key(...name)))
    const mutations: Row[] = [], conditions = [], stages: { rows: Row[], owners: Set<string>, bytes: number }[] = []
    let inlineBytes = 0
    for (const [i, value] of values.entries()) {
      conditions.push({ key: this.key(...value.name), version: existing[i]?.version ?? 0n })
      if (existing[i] && !value.replaces) continue
      if (existing[i] || inlineBytes + value.bytes.length <= stageBytes) {
        inlineBytes += value.bytes.length
        mutations.push(...this.#rows(value, partBytes))
        continue
      }
      const [head, ...parts] = this.#rows(value, 0)
      mutations.push(head)
      for (const part of parts) {
        let stage = stages.at(-1)
        if (!stage || stage.bytes + part.value.length > stageBytes) stages.push(stage = { rows: [], owners: new Set(), bytes: 0 })
        stage.rows.push(part)
        stage.owners.add(head.key)
        stage.bytes += part.value.length
      }
    }
    for (const { rows, owners } of stages) {
      const { version } = await this.#client.commit({ mutations: rows, conditions: [...owners].map((key) => ({ key, version: 0n })) })
      for (const { key } of rows) conditions.push({ key, version })
    }
    if (mutations.length > 0) await this.#client.commit({ mutations, conditions })
  }

  /** Returns the row with the header and up to firstBytes of the value, followed by the further parts. */
  #rows({ name, header, bytes }: Value, firstBytes: number): [Row, ...Row[]] {
    const further: Row[] = []
    for (let from = firstBytes; from < bytes.length; from += partBytes) {
      further.push({ key: this.#partKey(name, further.length), value: bytes.subarray(from, from + partBytes) })
    }
    const line = Buffer.from(`${JSON.stringify({ ...header, parts: further.length } satisfies Header)}\n`)
    return [{ key: this.key(...name), value: Buffer.concat([line, bytes.subarray(0, firstBytes)]) }, ...further]
  }
}

function isLarge(values: Value[]): boolean {
  return values.reduce((sum, { bytes }) => sum + bytes.length, 0) > commitBytes
}
