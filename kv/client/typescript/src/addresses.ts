import dns from 'node:dns/promises'
import { isIP } from 'node:net'
import { UnavailableError } from './errors.js'
import type { Address } from './trust.js'

/** The IP addresses of an endpoint. gRPC would always take the first that accepts, even if its node is frozen. */
export class Addresses {
  /** Those of the last answer, with the time at which each has last been a bad choice, or 0. */
  #avoided = new Map<string, number>()

  constructor(private readonly endpoint: Address) {}

  /** Looks them up, and returns the best first. If the name service fails, its previous answer counts. */
  async lookUp(): Promise<string[]> {
    const { host, name } = this.endpoint
    if (isIP(host)) return [host]
    try {
      const all = await dns.lookup(host, { all: true })
      // IPv4 and IPv6 alternate, because one of them may not work at all.
      const ranked = all.map(({ address, family }, i) => ({ address, rank: all.slice(0, i).filter((a) => a.family === family).length }))
      this.#avoided = new Map(ranked.sort((a, b) => a.rank - b.rank).map(({ address }) => [address, this.#avoided.get(address) ?? 0]))
    } catch (cause) {
      const { code, message } = cause as NodeJS.ErrnoException
      if (code === 'ENOTFOUND' || this.#avoided.size === 0) throw new UnavailableError(`cannot connect to ${name}: ${message}`, { cause })
    }
    return [...this.#avoided].sort((a, b) => a[1] - b[1]).map(([ip]) => ip)
  }

  /** Makes an address the last choice. */
  avoid(ip: string): void {
    this.#avoided.set(ip, performance.now())
  }

  /** Undoes `avoid`. */
  works(ip: string): void {
    this.#avoided.set(ip, 0)
  }
}
