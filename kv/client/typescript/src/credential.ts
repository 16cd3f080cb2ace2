import { createPrivateKey, type KeyObject, randomUUID, sign } from 'node:crypto'
import { crc32 } from 'node:zlib'
import * as args from './args.js'
import { invalid, UnauthenticatedError } from './errors.js'

/**
 * An API key, a token, or a function that returns one. The client calls the function again when half of a token's time
 * has passed, and when the cluster refuses the credential. While the old token is valid, calls neither wait for the
 * function nor fail with it.
 */
export type Credential = string | (() => string | Promise<string>)

/** Between attempts to renew a token that is still valid. */
const renewalPauseMs = 1000

const functionNames = new WeakMap<object, string>()

/** Holds the current credential of a client. */
export class Bearer {
  #header = ''
  #authority = ''
  #renewAt = 0
  /** Until then, calls do not wait for a renewal. */
  #usableUntil = 0
  #renewing: Promise<string> | undefined
  #writer: string | undefined
  readonly #source: Credential
  readonly #verified: boolean

  /** If verified is false, the connections do not need the credential's authority, so its form is left to the cluster. */
  constructor(source: Credential, verified: boolean) {
    this.#source = source
    this.#verified = verified
    if (typeof source !== 'function') this.#accept(source)
  }

  /** The fingerprint of the certificate authority that the newest credential names; empty before the first one. */
  get authority(): string {
    return this.#authority
  }

  /** The header of the newest credential, valid or not; empty before the first one. */
  get lastHeader(): string {
    return this.#header
  }

  /** Is the same for clients whose writes keep their order: those with one API key, one function, or one user's tokens from one signing key. */
  get writer(): string {
    return this.#writer ??= writerOf(this.#source)
  }

  /** Returns the header "authorization", at once unless there is no valid credential. */
  header(): string | Promise<string> {
    const source = this.#source
    if (typeof source !== 'function' || performance.now() < this.#renewAt) return this.#header
    this.#renewing ??= Promise.resolve().then(source).then((text) => this.#accept(text))
      .finally(() => { this.#renewing = undefined })
    if (performance.now() >= this.#usableUntil) return this.#renewing
    this.#renewing.catch(() => undefined) // if the failure lasts, calls get it when the token runs out
    this.#renewAt = Math.min(performance.now() + renewalPauseMs, this.#usableUntil)
    return this.#header
  }

  /** Notes that the cluster has refused a header, and reports whether another one can be had. */
  refused(header: string): boolean {
    if (header === this.#header) this.#renewAt = this.#usableUntil = 0
    return typeof this.#source === 'function'
  }

  #accept(given: unknown): string {
    const text = args.text(given, 'credential').trim()
    if (!/^[!-~]{1,4096}$/.test(text)) throw new UnauthenticatedError('the credential is empty, too long, or has characters that none has')
    const claims = claimsOf(text)
    if (this.#verified) this.#authority = claims ? authorityOfToken(claims) : authorityOfKey(text)
    // The lifetime does not depend on this machine's clock. A token that was old already is renewed when it is refused.
    const seconds = Number(claims?.exp) - Number(claims?.iat)
    this.#renewAt = seconds > 0 ? performance.now() + seconds * 500 : Infinity
    this.#usableUntil = seconds > 0 ? performance.now() + seconds * 900 : Infinity
    return this.#header = `Bearer ${text}`
  }
}

function writerOf(source: Credential): string {
  if (typeof source === 'function') {
    const name = functionNames.get(source) ?? randomUUID()
    functionNames.set(source, name)
    return name
  }
  const text = source.trim(), claims = claimsOf(text)
  return claims ? JSON.stringify([text.split('.')[0], claims.sub]) : text
}

function claimsOf(text: string): Record<string, unknown> | undefined {
  const parts = text.split('.')
  if (!text.startsWith('e') || parts.length !== 3) return undefined
  try {
    return { ...JSON.parse(Buffer.from(parts[1] ?? '', 'base64url').toString()) as object }
  } catch {
    throw new UnauthenticatedError('the token is not a well-formed JWT: check that all of it was passed')
  }
}

function authorityOfToken({ authority }: Record<string, unknown>): string {
  if (typeof authority === 'string' && /^[0-9a-f]{32}$/.test(authority)) return authority
  throw new UnauthenticatedError('the token needs the claim "authority", with which the client verifies the nodes')
}

function authorityOfKey(text: string): string {
  const [, body, authority, checksum] = /^(vipkv1_[0-9A-Za-z]{12}_[0-9A-Za-z]{43}_([0-9a-f]{32}))_([0-9a-f]{8})$/.exec(text) ?? []
  if (!body || !authority || !checksum) {
    throw new UnauthenticatedError('the credential is not of the form ' +
      'vipkv1_<12 characters>_<43 characters>_<32 digits>_<8 digits>: check that all of it was passed')
  }
  if (crc32(body) !== parseInt(checksum, 16)) throw new UnauthenticatedError('the credential has a typing error (its checksum does not match)')
  return authority
}

export interface TokenOptions {
  /** A role of the tenant. */
  role: string
  /** The user whose conversations the token reaches, if the role allows the action `member`. */
  user?: string | undefined
  /** How long the token is valid: 1 second to 15 minutes. Default: 5 minutes. */
  validMs?: number | undefined
}

/** Signs a token without a call to the cluster. keyFile is the content of the file from `vipkv tenant token-key create`. */
export function signToken(keyFile: args.Data, options: TokenOptions): string {
  const o = args.fields(options, { role: args.text, user: args.text, validMs: args.between(1000, 15 * 60_000) })
  if (!o.role) throw invalid('role', 'is missing')
  const file = args.data(keyFile, 'keyFile').toString()
  const kid = /^key-id: (\w{12})\s*$/m.exec(file)?.[1], authority = /^authority: ([0-9a-f]{32})\s*$/m.exec(file)?.[1]
  if (!kid || !authority) {
    throw invalid('keyFile', 'must be the content of the file from `vipkv tenant token-key create`, with its lines key-id and authority')
  }
  const key = privateKeyOf(file), alg = algorithmOf(key), iat = Math.floor(Date.now() / 1000)
  const claims = {
    role: o.role, sub: o.user, sub_only: o.user ? true : undefined, authority, iat, exp: iat + Math.floor((o.validMs ?? 300_000) / 1000),
  }
  const body = [{ alg, kid, typ: 'JWT' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
  const signature = sign(alg === 'EdDSA' ? null : 'sha256', Buffer.from(body), { key, dsaEncoding: 'ieee-p1363' })
  return `${body}.${signature.toString('base64url')}`
}

function privateKeyOf(file: string): KeyObject {
  try {
    return createPrivateKey(file)
  } catch {
    throw invalid('keyFile', 'has no unencrypted private key in PEM form')
  }
}

function algorithmOf(key: KeyObject): string {
  if (key.asymmetricKeyType === 'ed25519') return 'EdDSA'
  if (key.asymmetricKeyType === 'rsa') return 'RS256'
  if (key.asymmetricKeyDetails?.namedCurve === 'prime256v1') return 'ES256'
  throw invalid('keyFile', 'must have a key of the kind Ed25519, ECDSA on P-256, or RSA')
}
