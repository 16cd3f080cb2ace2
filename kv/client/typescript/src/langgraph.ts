// A LangGraph checkpointer. The keys of a thread, after the prefix and with each part URI-encoded:
//
//   THREAD/c/NAMESPACE/CHECKPOINT/             a checkpoint without its channels' values
//   THREAD/v/NAMESPACE/CHANNEL/VERSION/        the value of a channel, which later checkpoints share
//   THREAD/w/NAMESPACE/CHECKPOINT/TASK/INDEX/  a pending write
//   THREAD/x/REST OF ONE OF THESE/N/           further parts of a value that does not fit into one key
//
// A value begins with a line of JSON, which is a Header. The build also compiles this file as an ES module, so that the
// checkpointer uses the same copy of LangChain's classes as the application.
import { isDeepStrictEqual } from 'node:util'
import type { RunnableConfig } from '@langchain/core/runnables'
import {
  BaseCheckpointSaver, type ChannelVersions, type Checkpoint, type CheckpointListOptions, type CheckpointMetadata,
  type CheckpointPendingWrite, type CheckpointTuple, maxChannelVersion, type PendingWrite, type SerializerProtocol, TASKS, WRITES_IDX_MAP,
} from '@langchain/langgraph-checkpoint'
import * as args from './args.js'
import { Client } from './client.js'
import { invalid, VipkvError } from './errors.js'
import type { Item } from './reads.js'

export interface SaverOptions {
  /** The saver's keys begin with this. Default: 'langgraph/'. */
  prefix?: string | undefined
  serde?: SerializerProtocol | undefined
}

interface Header {
  /** As the serializer has named it. */
  type: string
  /** The number of further parts. */
  parts: number
  /** Of a pending write. */
  channel?: string
  taskPath?: string
}

interface Stored {
  checkpoint: Omit<Checkpoint, 'channel_values'>
  metadata: CheckpointMetadata
  parent?: string | undefined
}

interface Place {
  thread_id?: string | undefined
  checkpoint_ns?: string | undefined
  checkpoint_id?: string | undefined
}

interface Row {
  key: string
  value: Uint8Array
}

/** A value may have 1 MiB, and the first part shares that with its header. */
const partBytes = 1000 << 10

/** Stores the checkpoints of LangGraph. What one step writes may have up to 16 MiB. */
export class VipkvSaver extends BaseCheckpointSaver {
  readonly #client: Client
  readonly #prefix: string

  constructor(client: Client, options?: SaverOptions) {
    super(options?.serde)
    if (!(client instanceof Client)) throw invalid('client', 'must be the result of connect()')
    this.#client = client
    this.#prefix = args.fields(options, { prefix: args.text, serde: (serde) => serde }).prefix ?? 'langgraph/'
  }

  /** The random fraction keeps two branches of a thread from giving different values the same version. */
  override getNextVersion(current: number | undefined): number {
    return Math.floor(current ?? 0) + 1 + Math.random() / 2
  }

  async getTuple(config: RunnableConfig): Promise<CheckpointTuple | undefined> {
    const { thread_id, checkpoint_ns = '', checkpoint_id } = placeOf(config)
    if (thread_id === undefined) return undefined
    for await (const tuple of this.list({ configurable: { thread_id, checkpoint_ns, checkpoint_id } }, { limit: 1 })) return tuple
    return undefined
  }

  /** Yields the checkpoints of each thread and namespace, the newest first. */
  async *list(config: RunnableConfig, { limit = Infinity, before, filter = {} }: CheckpointListOptions = {}): AsyncGenerator<CheckpointTuple> {
    const { thread_id, checkpoint_ns, checkpoint_id } = placeOf(config), beforeId = before && placeOf(before).checkpoint_id
    const wanted = [thread_id, 'c', checkpoint_ns, checkpoint_id, undefined], known = wanted.slice(0, wanted.indexOf(undefined)) as string[]
    const filters = Object.entries(filter), end = known.length === 3 && beforeId ? this.#key(...known, beforeId) : undefined
    const exact = filters.length === 0 && (known.length === 3 || known.length === 4 && !beforeId) // each scanned key is a result
    const at = await this.#client.begin()
    for await (const item of this.#client.scan({ prefix: this.#key(...known), end, reverse: true, at, limit: exact && limit < 1000 ? Math.max(0, limit) : undefined })) {
      const parts = this.#partsOf(item), [thread = '', , ns = '', id = ''] = parts
      if (wanted.some((part, i) => part !== undefined && part !== parts[i]) || beforeId && id >= beforeId) continue
      const stored = (await this.#load(item, at)).value as Stored
      if (!filters.every(([name, value]) => isDeepStrictEqual((stored.metadata as Record<string, unknown>)[name], value))) continue
      if (limit-- <= 0) return
      yield await this.#tuple(thread, ns, id, stored, at)
    }
  }

  async put(config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, newVersions: ChannelVersions): Promise<RunnableConfig> {
    const { thread_id, checkpoint_ns: ns = '', checkpoint_id: parent } = placeOf(config), thread = args.required(thread_id, 'configurable.thread_id')
    const { channel_values: values, ...rest } = checkpoint
    const rows = await Promise.all([
      this.#rows([thread, 'c', ns, checkpoint.id], { checkpoint: rest, metadata, parent } satisfies Stored),
      ...Object.entries(newVersions).filter(([channel]) => Object.hasOwn(values, channel))
        .map(([channel, version]) => this.#rows([thread, 'v', ns, channel, String(version)], values[channel])),
    ])
    await this.#client.commit({ mutations: rows.flat() })
    return configOf(thread, ns, checkpoint.id)
  }

  async putWrites(config: RunnableConfig, writes: PendingWrite[], taskId: string, taskPath = ''): Promise<void> {
    const { thread_id, checkpoint_ns: ns = '', checkpoint_id } = placeOf(config)
    const task = [args.required(thread_id, 'configurable.thread_id'), 'w', ns, args.required(checkpoint_id, 'configurable.checkpoint_id'), taskId]
    const all = await Promise.all(writes.map(async ([channel, value], i) => {
      const index = Object.hasOwn(WRITES_IDX_MAP, channel) ? WRITES_IDX_MAP[channel] ?? i : i, name = [...task, String(index)]
      return { key: this.#key(...name), replaces: index < 0, rows: await this.#rows(name, value, { channel, taskPath }) }
    }))
    // A task that runs again keeps its first ordinary writes, but replaces its errors and interrupts.
    await this.#client.txn(async (tx) => {
      const existing = await tx.getMany(all.map((write) => write.key))
      for (const { rows } of all.filter((write, i) => write.replaces || !existing[i])) {
        for (const { key, value } of rows) tx.put(key, value)
      }
    })
  }

  /** The checkpoints are deleted first, so an interrupted call leaves none without its values. */
  async deleteThread(threadId: string): Promise<void> {
    await this.#client.deleteRange({ prefix: this.#key(args.required(placeOf({ configurable: { thread_id: threadId } }).thread_id, 'threadId')) })
  }

  async #tuple(thread: string, ns: string, id: string, stored: Stored, at: bigint): Promise<CheckpointTuple> {
    const { metadata, parent } = stored, checkpoint: Checkpoint = { ...stored.checkpoint, channel_values: {} }
    const versions = Object.entries(checkpoint.channel_versions)
    const [items, pendingWrites] = await Promise.all([
      this.#client.getMany(versions.map(([channel, version]) => this.#key(thread, 'v', ns, channel, String(version))), { at }),
      this.#writes(thread, ns, id, at),
    ])
    checkpoint.channel_values = Object.fromEntries(await Promise.all(items.filter((item) => item !== undefined)
      .map(async (item) => [this.#partsOf(item)[3] ?? '', (await this.#load(item, at)).value] as const)))
    if (checkpoint.v < 4 && parent) { // older checkpoints have their sends among the parent's writes
      checkpoint.channel_values[TASKS] = (await this.#writes(thread, ns, parent, at)).filter((write) => write[1] === TASKS).map((write) => write[2])
      checkpoint.channel_versions[TASKS] = versions.length > 0 ? maxChannelVersion(...versions.map(([, version]) => version)) : 1
    }
    return { config: configOf(thread, ns, id), checkpoint, metadata, pendingWrites, ...parent ? { parentConfig: configOf(thread, ns, parent) } : {} }
  }

  /** Returns the pending writes of a checkpoint, ordered by the task's path, its id, and the index. */
  async #writes(thread: string, ns: string, id: string, at: bigint): Promise<CheckpointPendingWrite[]> {
    const all = []
    for await (const item of this.#client.scan({ prefix: this.#key(thread, 'w', ns, id), at })) {
      const [task = '', index] = this.#partsOf(item).slice(4), { channel = '', taskPath = '', value } = await this.#load(item, at)
      all.push({ order: Buffer.from(`${taskPath}\0${task}`), index: Number(index), write: [task, channel, value] satisfies CheckpointPendingWrite })
    }
    return all.sort((a, b) => a.order.compare(b.order) || a.index - b.index).map(({ write }) => write)
  }

  #key(...parts: string[]): string {
    return this.#prefix + parts.map((part) => `${encodeURIComponent(part)}/`).join('')
  }

  #partsOf({ key }: Item): string[] {
    return key.toString().slice(this.#prefix.length).split('/').slice(0, -1).map(decodeURIComponent)
  }

  #partKey([thread = '', ...rest]: string[], n: number): string {
    return this.#key(thread, 'x', ...rest, String(n))
  }

  async #rows(name: string[], value: unknown, labels?: Pick<Header, 'channel' | 'taskPath'>): Promise<Row[]> {
    const [type, bytes] = await this.serde.dumpsTyped(value), further: Row[] = []
    for (let from = partBytes; from < bytes.length; from += partBytes) {
      further.push({ key: this.#partKey(name, further.length), value: bytes.subarray(from, from + partBytes) })
    }
    const header = Buffer.from(`${JSON.stringify({ type, parts: further.length, ...labels } satisfies Header)}\n`)
    return [{ key: this.#key(...name), value: Buffer.concat([header, bytes.subarray(0, partBytes)]) }, ...further]
  }

  async #load(item: Item, at: bigint): Promise<Header & { value: unknown }> {
    const lineEnd = item.value.indexOf('\n'), header = JSON.parse(item.value.toString('utf8', 0, lineEnd)) as Header
    const further = await this.#client.getMany(Array.from({ length: header.parts }, (_, n) => this.#partKey(this.#partsOf(item), n)), { at })
    const bytes = Buffer.concat([item.value.subarray(lineEnd + 1), ...further.map((part) => {
      if (!part) throw new VipkvError(`a part of ${item.key.toString()} has been deleted`)
      return part.value
    })])
    return { ...header, value: await this.serde.loadsTyped(header.type, new Uint8Array(bytes)) }
  }
}

function placeOf(config: RunnableConfig): Place {
  const part = (name: keyof Place) => {
    const value: unknown = config.configurable?.[name]
    return value === undefined || value === null ? undefined : args.text(typeof value === 'number' ? String(value) : value, `configurable.${name}`)
  }
  const id = part('checkpoint_id')
  return { thread_id: part('thread_id'), checkpoint_ns: part('checkpoint_ns'), checkpoint_id: id === '' ? undefined : id }
}

function configOf(thread_id: string, checkpoint_ns: string, checkpoint_id: string): RunnableConfig {
  return { configurable: { thread_id, checkpoint_ns, checkpoint_id } }
}
