// A credential has the fingerprint of its cluster's certificate authority. The client takes the authority's certificate
// from a handshake that sends nothing else, and makes it the only root of the real connection.
import { createHash, type X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { connect } from 'node:tls'
import { UnavailableError, UntrustedServerError } from './errors.js'
import { type Bounds, within } from './wait.js'

export interface Address {
  /** host:port */
  name: string
  host: string
  port: number
}

/** Returns, in PEM form, the certificates in a server's chain that stand for the authority. */
export function fetchRoots({ name, host, port }: Address, ip: string, authority: string, bounds: Bounds): Promise<Buffer> {
  return within(bounds, (resolve, reject) => {
    const socket = connect({ host: ip, port, ALPNProtocols: ['h2'], rejectUnauthorized: false, ...isIP(host) ? {} : { servername: host } })
    socket.on('secureConnect', () => {
      const chain = []
      // getPeerCertificate would leave out what is not on one path to a root.
      for (let c = socket.getPeerX509Certificate(); c && chain.length < 10; c = c.issuerCertificate) chain.push(c)
      const roots = rootsIn(chain.filter((c) => c.ca), authority)
      socket.destroy()
      if (roots.length > 0) resolve(Buffer.from(roots.join('')))
      else reject(new UntrustedServerError(`${name} is not in the cluster that the credential is for: check that they belong together`))
    })
    socket.on('error', (err: NodeJS.ErrnoException) => {
      reject(err.code === 'ERR_SSL_WRONG_VERSION_NUMBER' || err.code === 'ERR_SSL_PACKET_LENGTH_TOO_LONG'
        ? new UntrustedServerError(`${name} does not speak TLS: it was started with --plaintext, or this is not its client port`)
        : new UnavailableError(`cannot connect to ${name}: ${err.message || String(err.code)}`, { cause: err }))
    })
    return () => socket.destroy()
  })
}

/**
 * Only self-signed certificates are roots for OpenSSL. An authority that is being replaced endorses its successor, which
 * becomes a root too: nodes of 0.3.0 send its certificate before the endorsement, and OpenSSL then gives up.
 */
function rootsIn(authorities: X509Certificate[], authority: string): string[] {
  const own = authorities.find((c) => fingerprint(c) === authority)
  const trusted = authorities.filter((c) => own && c.verify(own.publicKey)).map(fingerprint).filter(Boolean)
  return authorities.filter((c) => trusted.includes(fingerprint(c)) && c.verify(c.publicKey)).map(String)
}

function fingerprint(certificate: X509Certificate): string {
  try {
    return createHash('sha256').update(certificate.publicKey.export({ type: 'spki', format: 'der' })).digest('hex').slice(0, 32)
  } catch {
    return '' // a key that Node.js cannot read is not the authority's
  }
}
