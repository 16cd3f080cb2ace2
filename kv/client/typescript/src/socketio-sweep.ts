// Removes the streams of Socket.IO namespaces that are no longer used. A server's heartbeats are records, so a stream that
// retention has emptied has neither a server nor events to recover. A key marks each stream as the adapter's, because
// the application may have streams with the same prefix.
import type { Client } from './client.js'
import { ConditionFailedError, StreamConflictError } from './errors.js'
import type { Item } from './reads.js'
import type { Head } from './records.js'

const headsMax = 1000
const markersOf = (prefix: string) => `${prefix}/#namespace`
const isUnused = (head: Head) => !head.exists || head.floorSeq > head.lastSeq

/** Marks the stream of a namespace, which must exist already. */
export async function register(client: Client, prefix: string, namespace: string, signal: AbortSignal): Promise<void> {
  await client.put(markersOf(prefix) + namespace, '', { signal })
}

/** Deletes the marked streams that are empty, and then their markers. */
export async function sweep(client: Client, prefix: string, signal: AbortSignal): Promise<void> {
  const streamOf = ({ key }: Item) => prefix + key.toString().slice(markersOf(prefix).length)
  const remove = async (markers: Item[]) => {
    const unused = (await client.streams.heads(markers.map(streamOf), { signal })).map(isUnused)
    for (const marker of markers.filter((_, i) => unused[i])) {
      // A deletion cannot depend on the last record. A server that starts between these two calls reports it, and starts again.
      const head = await client.streams.head(streamOf(marker), { signal })
      if (!isUnused(head)) continue
      try {
        if (head.exists) await client.streams.delete(streamOf(marker), { expectEpoch: head.epoch, signal })
        await client.delete(marker.key, { ifVersion: marker.version, signal })
      } catch (err) {
        if (!(err instanceof ConditionFailedError || err instanceof StreamConflictError)) throw err // otherwise another server was first
      }
    }
  }
  const page: Item[] = []
  for await (const marker of client.scan({ prefix: `${markersOf(prefix)}/`, signal })) {
    if (page.push(marker) === headsMax) await remove(page.splice(0))
  }
  await remove(page)
}
