// Removes the streams of Socket.IO namespaces that are no longer used. A server's heartbeats are records, so a stream that
// retention has emptied has neither a server nor events to recover. A key marks each stream as the adapter's, because
// the application may have streams with the same prefix.
//
// A deletion cannot depend on the last record. So a sweep takes a lease before it reads the head, and a server that starts
// appends before it looks for a lease. Either the sweep sees that record, or the server waits for the deletion.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Client } from './client.js'
import { ConditionFailedError, PermissionDeniedError, StreamConflictError } from './errors.js'
import type { Item } from './reads.js'
import type { Head } from './records.js'

const headsMax = 1000
/** The calls under a lease get a third of this time. */
const leaseMs = 30_000
const leaseOf = (prefix: string, namespace: string) => `${prefix}/#deleting${namespace}`
const markersOf = (prefix: string) => `${prefix}/#namespace`
const isUnused = (head: Head) => !head.exists || head.floorSeq > head.lastSeq

/** Returns once no sweep can delete what is appended to a namespace's stream from now on. */
export async function protect(client: Client, prefix: string, namespace: string, signal: AbortSignal): Promise<void> {
  await client.streams.append(prefix + namespace, '', { signal })
  try {
    while (await client.get(leaseOf(prefix, namespace), { signal })) await sleep(50, undefined, { signal })
  } catch (err) {
    if (!(err instanceof PermissionDeniedError)) throw err // servers with such a role cannot sweep either
  }
}

/** Marks the stream of a namespace, which must exist already. */
export async function register(client: Client, prefix: string, namespace: string, signal: AbortSignal): Promise<void> {
  await client.put(markersOf(prefix) + namespace, '', { signal })
}

/** After an error the lease stays until it expires, because the deletion may still be in flight. */
async function removeIfUnused(client: Client, prefix: string, namespace: string, marker: Item, stop: AbortSignal): Promise<void> {
  const lease = leaseOf(prefix, namespace), signal = AbortSignal.timeout(leaseMs / 3)
  await client.put(lease, '', { ifAbsent: true, ttlMs: leaseMs, signal: stop })
  const head = await client.streams.head(prefix + namespace, { signal })
  if (head.exists && isUnused(head)) await client.streams.delete(prefix + namespace, { expectEpoch: head.epoch, signal })
  await client.delete(lease, { signal })
  if (isUnused(head)) await client.delete(marker.key, { ifVersion: marker.version, signal: stop })
}

/** Deletes the marked streams that are empty, and then their markers. */
export async function sweep(client: Client, prefix: string, signal: AbortSignal): Promise<void> {
  const namespaceOf = ({ key }: Item) => key.toString().slice(markersOf(prefix).length)
  const remove = async (markers: Item[]) => {
    const unused = (await client.streams.heads(markers.map((marker) => prefix + namespaceOf(marker)), { signal })).map(isUnused)
    for (const marker of markers.filter((_, i) => unused[i])) {
      try {
        await removeIfUnused(client, prefix, namespaceOf(marker), marker, signal)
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
