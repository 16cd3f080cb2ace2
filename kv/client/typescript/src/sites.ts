// Follows each tenant between two paired clusters. The Go package proto/site defines the protocol.
import { UnauthenticatedError } from './errors.js'

export const generationHeader = 'vipkv-generation'
const separator = ';generation='
const credentialsMax = 1 << 16

/** What the client knows of the site that serves a credential. */
interface Primary<Node> {
  /** The highest one in any answer. */
  generation: bigint
  /** It has served the credential most recently. */
  node: Node
}

/** Remembers the primary of each recently used credential. Without paired clusters, it stays empty. */
export class Primaries<Node> {
  /** When it is full, it replaces #older. */
  #recent = new Map<string, Primary<Node>>()
  #older = new Map<string, Primary<Node>>()

  of(authorization: string): Primary<Node> | undefined {
    if (this.#recent.size === 0) return undefined
    const key = keyOf(authorization)
    return this.#recent.get(key) ?? this.#older.get(key)
  }

  /** Records that a node has admitted a call. The generation is 0n if it is unknown. */
  served(authorization: string, node: Node, generation: bigint): void {
    const highest = this.of(authorization)?.generation ?? 0n
    if (generation !== 0n && generation < highest) return
    if (this.#recent.size >= credentialsMax) [this.#older, this.#recent] = [this.#recent, new Map<string, Primary<Node>>()]
    this.#recent.set(keyOf(authorization), { generation: generation || highest, node })
  }
}

/** Returns the same text for all generations, and for all tokens of one signing key. */
function keyOf(authorization: string): string {
  const end = authorization.search(/[.;]/)
  return end < 0 ? authorization : authorization.slice(0, end)
}

/** Returns the header "authorization" with which a former primary refuses the call. */
export function withGeneration(header: string, primary: Primary<unknown> | undefined): string {
  return primary?.generation ? header + separator + String(primary.generation) : header
}

/** Reports whether a cluster has refused a credential that its peer may accept. */
export function isUnknownHere(err: unknown): boolean {
  return err instanceof UnauthenticatedError && err.message.endsWith(' (its tenant may be at the other site)')
}
