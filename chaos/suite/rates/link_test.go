package rates

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

const roundTrip = 10 * time.Millisecond

// link delays unencrypted HTTP/2 between clients and a node, and counts round trips with a logical clock. A request belongs to the
// round trip after that of the newest answer which the clients have got. An answer belongs to that of the newest request at the node.
type link struct {
	address string

	mu                sync.Mutex
	atNode, atClients int
}

func startLink(t *testing.T, node string) *link {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	l := &link{address: listener.Addr().String()}
	var running sync.WaitGroup
	t.Cleanup(func() {
		must(t, listener.Close())
		running.Wait()
	})
	running.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer near.Close()
				far, err := net.Dial("tcp", node)
				if err != nil {
					t.Error(err)
					return
				}
				defer far.Close()
				const prefaceBytes = 24
				running.Go(func() { l.carry(far, near, &l.atNode, &l.atClients, 0) })
				if _, err := io.CopyN(far, near, prefaceBytes); err == nil {
					l.carry(near, far, &l.atClients, &l.atNode, 1)
				}
			})
		}
	})
	return l
}

// trips returns the number of round trips so far.
func (l *link) trips() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.atClients
}

// carry passes frames on until one side closes. Each frame of a call takes the sender's clock, plus step, to the receiver's.
func (l *link) carry(from, to net.Conn, sender, receiver *int, step int) {
	type frame struct {
		bytes []byte
		due   time.Time
		clock int
	}
	const headerBytes, typeHeaders = 9, 1 // the type DATA is 0; pings and the like come after these
	frames := make(chan frame, 4096)
	go func() {
		defer close(frames)
		for {
			f := frame{bytes: make([]byte, headerBytes)}
			if _, err := io.ReadFull(from, f.bytes); err != nil {
				return
			}
			f.bytes = append(f.bytes, make([]byte, binary.BigEndian.Uint32(f.bytes)>>8)...)
			if _, err := io.ReadFull(from, f.bytes[headerBytes:]); err != nil {
				return
			}
			if f.due = time.Now().Add(roundTrip / 2); f.bytes[3] <= typeHeaders {
				l.mu.Lock()
				f.clock = *sender + step
				l.mu.Unlock()
			}
			frames <- f
		}
	}()
	for f := range frames {
		time.Sleep(time.Until(f.due))
		l.mu.Lock()
		*receiver = max(*receiver, f.clock)
		l.mu.Unlock()
		_, _ = to.Write(f.bytes) // after a failure, the other direction closes both sides
	}
	_ = to.Close() // ends the other direction
}
