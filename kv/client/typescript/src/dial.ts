// Makes a gRPC channel dial once, and close its socket when it is given up. grpc-js has no options for either.
import * as grpc from '@grpc/grpc-js'

/** The part of a channel through which its address passes on the way to net.connect. */
interface ChannelInternals {
  internalChannel?: { subchannelPool?: { getOrCreateSubchannel(target: unknown, address: object, ...rest: unknown[]): unknown } }
}

/** A gRPC client with at most one socket in its life. */
export class OneSocketClient extends grpc.Client {
  readonly #socket = new AbortController()

  constructor(target: string, credentials: grpc.ChannelCredentials, options: grpc.ChannelOptions) {
    super(target, forOneDial(credentials), { ...options, 'grpc.use_local_subchannel_pool': 1 })
    // grpc-js closes only established sessions. A handshake with a silent node would go on, and keep the process alive.
    // It uses the address as the options of net.connect, so a signal there reaches the socket in every state.
    const pool = (this.getChannel() as ChannelInternals).internalChannel?.subchannelPool
    if (!pool) return // a later grpc-js with other internals must still connect
    const create = pool.getOrCreateSubchannel.bind(pool), { signal } = this.#socket
    pool.getOrCreateSubchannel = (name, address, ...rest) => create(name, { ...address, signal }, ...rest)
  }

  override close(): void {
    super.close()
    setImmediate(() => { this.#socket.abort() }) // the caller may be a callback of the socket's own session
  }
}

/** After a failure, grpc-js dials once more even if the channel is closed, and leaves that connection open. It asks the credentials first. */
function forOneDial(credentials: grpc.ChannelCredentials): grpc.ChannelCredentials {
  const connector = credentials._createSecureConnector.bind(credentials)
  let dials = 0
  const waitForReady = () => dials++ === 0 ? Promise.resolve() : Promise.reject(new Error('the connection has ended'))
  credentials._createSecureConnector = (...args) => Object.assign(connector(...args), { waitForReady })
  return credentials
}
