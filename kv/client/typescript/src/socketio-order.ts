// With connection state recovery, socket.emit goes through the adapter, which delivers the event once it is stored. But
// Socket.IO writes acknowledgements and disconnects directly, and has no hook for them. So this file wraps Socket.packet.
import type { BroadcastFlags } from 'socket.io-adapter'
import type { Packet } from './socketio-records.js'

/** What the adapter uses of Socket.IO's Socket. */
export interface Socket {
  nsp: { name: string }
  conn: { close(): void }
  client: { encoder: { encode(packet: Packet): unknown[] }, writeToEngine(encoded: unknown[], flags: BroadcastFlags): void }
  packet(packet: Packet, flags?: BroadcastFlags): void
  notifyOutgoingListeners(packet: Packet): void
}

const disconnectPacket = 1

/** A packet's place in the queue of a socket. */
interface Turn {
  /** Undefined while the packet is being stored. */
  deliver?: () => void
  /** Writes an event to the socket before it is stored. */
  preempt?: () => void
}

/** Keeps the packets of each socket in the order in which the application has sent them. */
export class PacketOrder {
  readonly #queues = new WeakMap<Socket, Set<Turn>>()

  /** Holds the socket's later packets back. The caller must pass the event's delivery to the result, which runs it in its turn. */
  reserve(socket: Socket, event: () => Packet, flags: BroadcastFlags): (deliver: () => void) => void {
    const queue = this.#queues.get(socket) ?? this.#intercept(socket)
    const turn: Turn = {
      preempt() {
        const packet = event()
        socket.notifyOutgoingListeners(packet)
        prepare(socket, packet, flags)()
      },
    }
    queue.add(turn)
    return (deliver) => {
      turn.deliver = deliver
      queue.add(turn) // after a disconnect, other sockets may still be in this one's room
      for (const first of queue) {
        if (!first.deliver) break
        queue.delete(first)
        first.deliver()
      }
    }
  }

  #intercept(socket: Socket): Set<Turn> {
    const queue = new Set<Turn>(), write = socket.packet.bind(socket)
    socket.packet = (packet, flags) => {
      if (packet.type === disconnectPacket) { // it ends the session, so the events before it need no offsets
        for (const turn of queue) {
          const send = turn.deliver ?? turn.preempt
          queue.delete(turn)
          send?.()
        }
      }
      if (queue.size === 0) write(packet, flags)
      else queue.add({ deliver: prepare(socket, packet, flags) })
    }
    this.#queues.set(socket, queue)
    return queue
  }
}

/** Encodes a packet now, and returns a function that writes it. */
function prepare({ client, nsp }: Socket, packet: Packet, flags: BroadcastFlags | undefined): () => void {
  const encoded = client.encoder.encode({ ...packet, nsp: nsp.name })
  return () => { client.writeToEngine(encoded, { compress: true, ...flags }) }
}
