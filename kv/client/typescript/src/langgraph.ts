// A LangGraph checkpointer. The keys of a thread, after the prefix and with each part URI-encoded:
//
//   THREAD/c/NAMESPACE/CHECKPOINT/             a checkpoint without its channels' values
//   THREAD/v/NAMESPACE/CHANNEL/VERSION/        the value of a channel, which later checkpoints share
//   THREAD/w/NAMESPACE/CHECKPOINT/TASK/INDEX/  a pending write
//   THREAD/x/REST OF ONE OF THESE/N/           further parts of a value that does not fit into one key
//
// The build also compiles this file as an ES module, so that the checkpointer uses the same copy of LangChain's classes
// as the application.
import { isDeepStrictEqual } from 'node:util'
import type { RunnableConfig } from '@langchain/core/runnables'
import {
  BaseCheckpointSaver, type ChannelVersions, type Checkpoint, type CheckpointListOptions, type CheckpointMetadata,
  type CheckpointPendingWrite, type CheckpointTuple, maxChannelVersion, type PendingWrite, type SerializerProtocol, TASKS, WRITES_IDX_MAP,
} from '@langchain/langgraph-checkpoint'
import * as args from './args.js'
import { Client } from './client.js'
import { invalid } from './errors.js'
import { type Header, headerOf, type Value, Values } from './langgraph-values.js'
import type { Item } from './reads.js'

export interface SaverOptions {
  /** The saver's keys begin with this. Default: 'langgraph/'. */
  prefix?: string | undefined
  serde?: SerializerProtocol | undefined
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

/** LangGraph's DeltaChannelHistory, which its older versions do not export. */
interface ChannelHistory {
  seed?: unknown
  writes: CheckpointPendingWrite[]
}

/** The checkpoints that one scan of a history reads. By default, a DeltaChannel has a snapshot every 100 updates. */
const historyPage = 256
/** A graph that keeps writing must not keep deleteThread from returning. */
const deletePassesMax = 8

/** Stores the checkpoints of LangGraph. Each appears atomically, whatever its size. */
export class VipkvSaver extends BaseCheckpointSaver {
  readonly #client: Client
  readonly #values: Values
  /** The latest putWrites in progress of each task. */
  readonly #writing = new Map<string, Promise<void>>()

  constructor(client: Client, options?: SaverOptions) {
    super(options?.serde)
    if (!(client instanceof Client)) throw invalid('client', 'must be the result of connect()')
    this.#client = client
    this.#values = new Values(client, args.fields(options, { prefix: args.text, serde: (serde) => serde }).prefix ?? 'langgraph/')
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
    const filters = Object.entries(filter), end = known.length === 3 && beforeId ? this.#values.key(...known, beforeId) : undefined
    const exact = filters.length === 0 && (known.length === 3 || known.length === 4 && !beforeId) // each scanned key is a result
    const at = await this.#client.begin()
    for await (const item of this.#client.scan({ prefix: this.#values.key(...known), end, reverse: true, at, limit: exact && limit < 1000 ? Math.max(0, limit) : undefined })) {
      const parts = this.#values.partsOf(item), [thread = '', , ns = '', id = ''] = parts
      if (wanted.some((part, i) => part !== undefined && part !== parts[i]) || beforeId && id >= beforeId) continue
      const stored = await this.#load(item, at) as Stored
      if (!filters.every(([name, value]) => isDeepStrictEqual((stored.metadata as Record<string, unknown>)[name], value))) continue
      if (limit-- <= 0) return
      yield await this.#tuple(thread, ns, id, stored, at)
    }
  }

  async put(config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, newVersions: ChannelVersions): Promise<RunnableConfig> {
    const { thread_id, checkpoint_ns: ns = '', checkpoint_id: parent } = placeOf(config), thread = args.required(thread_id, 'configurable.thread_id')
    const { channel_values: values, ...rest } = checkpoint
    await this.#values.put(await Promise.all([
      this.#dump([thread, 'c', ns, checkpoint.id], { checkpoint: rest, metadata, parent } satisfies Stored, true),
      ...Object.entries(newVersions).filter(([channel]) => Object.hasOwn(values, channel))
        .map(([channel, version]) => this.#dump([thread, 'v', ns, channel, String(version)], values[channel], false)),
    ]))
    return configOf(thread, ns, checkpoint.id)
  }

  async putWrites(config: RunnableConfig, writes: PendingWrite[], taskId: string, taskPath = ''): Promise<void> {
    const { thread_id, checkpoint_ns: ns = '', checkpoint_id } = placeOf(config)
    const task = [args.required(thread_id, 'configurable.thread_id'), 'w', ns, args.required(checkpoint_id, 'configurable.checkpoint_id'), taskId]
    // A task that runs again keeps its first ordinary writes, but replaces its errors and interrupts.
    const values = Promise.all(writes.map(([channel, value], i) => {
      const index = Object.hasOwn(WRITES_IDX_MAP, channel) ? WRITES_IDX_MAP[channel] ?? i : i
      return this.#dump([...task, String(index)], value, index < 0, { channel, taskPath })
    }))
    // LangGraph does not wait for one call before it makes the next, and concurrent calls may overtake each other.
    const key = this.#values.key(...task)
    const stored = Promise.allSettled([this.#writing.get(key), values]).then(async () => this.#values.add(await values))
    this.#writing.set(key, stored)
    try {
      await stored
    } finally {
      if (this.#writing.get(key) === stored) this.#writing.delete(key)
    }
  }

  /** Returns each channel's value at the nearest ancestor that has one, and the writes since, the oldest first. */
  override async getDeltaChannelHistory({ config, channels }: { config: RunnableConfig, channels: string[] }): Promise<Record<string, ChannelHistory>> {
    const { thread_id: thread, checkpoint_ns: ns = '', checkpoint_id } = placeOf(config)
    const unseeded = new Map(channels.map((channel): [string, ChannelHistory] => [channel, { writes: [] }])), histories = Object.fromEntries(unseeded)
    if (thread === undefined || channels.length === 0) return histories
    const at = await this.#client.begin(), valueKeys = new Set<string>()
    await Promise.all(channels.map(async (channel) => {
      for await (const { key } of this.#client.scan({ prefix: this.#values.key(thread, 'v', ns, channel), keysOnly: true, at })) valueKeys.add(key.toString())
    }))
    for await (const page of this.#ancestors(thread, ns, checkpoint_id, at)) {
      const wanted = new Map<string, string[]>(), seeds = new Map<string, ChannelHistory>()
      for (const { id, channel_versions: versions } of page) {
        if (unseeded.size > 0) wanted.set(id, [...unseeded.keys()])
        for (const [channel, history] of unseeded) {
          const key = this.#values.key(thread, 'v', ns, channel, String(versions[channel]))
          if (!valueKeys.has(key)) continue
          seeds.set(key, history)
          unseeded.delete(channel)
        }
      }
      const [writes, items] = await Promise.all([
        this.#writes(thread, ns, [...wanted.keys()].reverse(), at, (id, channel) => wanted.get(id)?.includes(channel)),
        this.#client.getMany([...seeds.keys()], { at }),
      ])
      for (const [channel, history] of Object.entries(histories)) history.writes = writes.filter((write) => write[1] === channel).concat(history.writes)
      for (const item of items) {
        const history = item && seeds.get(item.key.toString())
        if (history) history.seed = await this.#load(item, at)
      }
      if (unseeded.size === 0) break
    }
    return histories
  }

  /** Yields the ancestors of a checkpoint, or of the newest one, in pages and the nearest first. Each page takes one scan. */
  async *#ancestors(thread: string, ns: string, of: string | undefined, at: bigint): AsyncGenerator<Stored['checkpoint'][]> {
    const seen = new Set<string>()
    let next = of
    do {
      const page = [], end = next && `${this.#values.key(thread, 'c', ns, next)}\0`, before = seen.size
      for await (const item of this.#client.scan({ prefix: this.#values.key(thread, 'c', ns), end, reverse: true, limit: historyPage, at })) {
        const id = this.#values.partsOf(item)[3] ?? ''
        if (id !== (next ?? id)) continue // it is on another branch
        const { checkpoint, parent } = await this.#load(item, at) as Stored
        if (seen.add(id).size > 1) page.push(checkpoint)
        next = parent
        if (next === undefined || seen.has(next)) break
      }
      if (seen.size === before) return // the checkpoint does not exist
      yield page
    } while (next !== undefined && !seen.has(next))
  }

  /** The checkpoints are deleted first, so an interrupted call leaves none without its values. */
  async deleteThread(threadId: string): Promise<void> {
    const prefix = this.#values.key(args.required(placeOf({ configurable: { thread_id: threadId } }).thread_id, 'threadId'))
    // A pass spares a checkpoint that is committed meanwhile, but not the older parts and values that it needs.
    for (let pass = 0; pass < deletePassesMax; pass++) {
      await this.#client.deleteRange({ prefix })
      if ((await this.#client.scan({ prefix, keysOnly: true, limit: 1 }).next()).done) return
    }
  }

  async #tuple(thread: string, ns: string, id: string, stored: Stored, at: bigint): Promise<CheckpointTuple> {
    const { metadata, parent } = stored, checkpoint: Checkpoint = { ...stored.checkpoint, channel_values: {} }
    const versions = Object.entries(checkpoint.channel_versions)
    const [items, pendingWrites] = await Promise.all([
      this.#client.getMany(versions.map(([channel, version]) => this.#values.key(thread, 'v', ns, channel, String(version))), { at }),
      this.#writes(thread, ns, [id], at),
    ])
    checkpoint.channel_values = Object.fromEntries(await Promise.all(items.filter((item) => item !== undefined)
      .map(async (item) => [this.#values.partsOf(item)[3] ?? '', await this.#load(item, at)] as const)))
    if (checkpoint.v < 4 && parent) { // older checkpoints have their sends among the parent's writes
      checkpoint.channel_values[TASKS] = (await this.#writes(thread, ns, [parent], at)).filter((write) => write[1] === TASKS).map((write) => write[2])
      checkpoint.channel_versions[TASKS] = versions.length > 0 ? maxChannelVersion(...versions.map(([, version]) => version)) : 1
    }
    return { config: configOf(thread, ns, id), checkpoint, metadata, pendingWrites, ...parent ? { parentConfig: configOf(thread, ns, parent) } : {} }
  }

  /** Returns the pending writes of checkpoints with one scan, ordered as the ids are, and then by the task's path, its id, and the index. */
  async #writes(thread: string, ns: string, ids: string[], at: bigint, filter?: (id: string, channel: string) => unknown): Promise<CheckpointPendingWrite[]> {
    const all = [], prefixes = ids.map((id) => this.#values.key(thread, 'w', ns, id)).sort(), last = prefixes.at(-1)
    if (last === undefined) return []
    for await (const item of this.#client.scan({ start: prefixes[0], end: `${last}\x7f`, at })) {
      const [id = '', task = '', index] = this.#values.partsOf(item).slice(3), { channel = '', taskPath = '' } = headerOf(item), step = ids.indexOf(id)
      if (step < 0 || filter && !filter(id, channel)) continue
      const write: CheckpointPendingWrite = [task, channel, await this.#load(item, at)]
      all.push({ step, order: Buffer.from(`${taskPath}\0${task}`), index: Number(index), write })
    }
    return all.sort((a, b) => a.step - b.step || a.order.compare(b.order) || a.index - b.index).map(({ write }) => write)
  }

  async #dump(name: string[], value: unknown, replaces: boolean, labels?: Pick<Header, 'channel' | 'taskPath'>): Promise<Value> {
    const [type, bytes] = await this.serde.dumpsTyped(value)
    return { name, header: { type, ...labels }, bytes, replaces }
  }

  async #load(item: Item, at: bigint): Promise<unknown> {
    return this.serde.loadsTyped(headerOf(item).type, await this.#values.read(item, at))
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
