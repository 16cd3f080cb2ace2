package transport_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/porttest"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/transport"
)

// patience is how long a test waits for anything that must happen. A machine that is very slow needs minutes.
const patience = 5 * time.Minute

// peer is a node that records the messages that it receives.
type peer struct {
	internalpb.UnimplementedRaftServer
	gate   sync.Mutex // while a test holds it, the peer reads nothing
	rounds int

	mu  sync.Mutex
	got []uint64 // the range ids of the received messages
}

func (p *peer) Messages(s internalpb.Raft_MessagesServer) error {
	for {
		p.gate.Lock()
		p.rounds++
		p.gate.Unlock()
		b, err := s.Recv()
		if err != nil {
			return err
		}
		p.mu.Lock()
		for _, m := range b.Messages {
			p.got = append(p.got, m.RangeId)
		}
		p.mu.Unlock()
	}
}

func (p *peer) Snapshot(s internalpb.Raft_SnapshotServer) error {
	if _, err := s.Recv(); err != nil {
		return err
	}
	return s.Send(&internalpb.SnapshotResponse{Reason: "no"})
}

func (p *peer) seen() []uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]uint64(nil), p.got...)
}

// serve starts a peer on an address. The function that it returns stops the peer.
func serve(t *testing.T, p *peer, address string) (string, func()) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	internalpb.RegisterRaftServer(s, p)
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	stop := sync.OnceFunc(func() { s.Stop(); <-done })
	t.Cleanup(stop)
	return l.Addr().String(), stop
}

func dialer(t *testing.T, address string) func(proto.StoreID) (grpc.ClientConnInterface, error) {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return func(id proto.StoreID) (grpc.ClientConnInterface, error) {
		if id != 2 {
			return nil, errors.New("unknown store")
		}
		return conn, nil
	}
}

func run(t *testing.T, cfg transport.Config) *transport.Transport {
	t.Helper()
	tr := transport.New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- tr.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return tr
}

func message(id uint64, size int) *internalpb.RaftMessage {
	return &internalpb.RaftMessage{RangeId: id, ToStore: 2, Message: make([]byte, size)}
}

func wait(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("waited too long: %s", what)
		}
		<-tick.C
	}
}

// Messages arrive in the order of Send, including those that were sent before Run.
func TestOrder(t *testing.T) {
	p := &peer{}
	address, _ := serve(t, p, "127.0.0.1:0")
	cfg := transport.DefaultConfig()
	cfg.Dial, cfg.BatchBytes = dialer(t, address), 1000
	tr := transport.New(cfg)
	tr.Send(message(1, 10))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- tr.Run(ctx) }()
	const n = 3000
	for i := uint64(2); i <= n; i++ {
		tr.Send(message(i, 100))
	}
	tr.Send(&internalpb.RaftMessage{RangeId: 99, ToStore: 3}) // Dial does not know this store
	wait(t, "all messages", func() bool { return len(p.seen()) == n })
	for i, id := range p.seen() {
		if id != uint64(i+1) {
			t.Fatalf("message %d came at place %d", id, i)
		}
	}
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// A peer that restarts receives new messages without any action by the caller.
func TestReconnect(t *testing.T) {
	p := &peer{}
	address, stop := serve(t, p, porttest.Reserve(t))
	cfg := transport.DefaultConfig()
	cfg.Dial, cfg.RetryInterval = dialer(t, address), 5*time.Millisecond
	tr := run(t, cfg)
	tr.Send(message(1, 10))
	wait(t, "the first message", func() bool { return len(p.seen()) == 1 })
	for round := uint64(2); round < 5; round++ {
		stop()
		tr.Send(message(1000+round, 10)) // may be lost
		p = &peer{}
		_, stop = serve(t, p, address)
		wait(t, "a message after the restart", func() bool {
			tr.Send(message(round, 10))
			return len(p.seen()) > 0
		})
	}
}

// A peer that does not read costs bounded memory and never blocks Send. Messages above the limit are dropped, and other
// peers receive theirs.
func TestDropsWhenFull(t *testing.T) {
	for _, c := range []struct {
		name        string
		queue, size int
		bytes       int64
	}{
		{"messages", 64, 1 << 16, 1 << 40},
		{"bytes", 1 << 16, 1 << 16, 1 << 20},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := &peer{}
			p.gate.Lock()
			open := sync.OnceFunc(p.gate.Unlock)
			defer open()
			address, _ := serve(t, p, "127.0.0.1:0")
			cfg := transport.DefaultConfig()
			cfg.Dial, cfg.QueueMessages, cfg.QueueBytes, cfg.BatchBytes = dialer(t, address), c.queue, c.bytes, 1<<16
			tr := run(t, cfg)
			const n = 500
			for i := uint64(1); i <= n; i++ {
				tr.Send(message(i, c.size))
			}
			wait(t, "messages are dropped", func() bool {
				tr.Send(message(n+1, c.size))
				return tr.Dropped() > 0
			})
			open()
			wait(t, "queued and new messages arrive", func() bool {
				tr.Send(message(n+2, c.size))
				seen := p.seen()
				return len(seen) > 0 && seen[len(seen)-1] == n+2
			})
			last := uint64(0)
			for _, id := range p.seen() {
				if id < last {
					t.Fatalf("%d came after %d", id, last)
				}
				last = id
			}
		})
	}
}

// Run ends even if a peer does not read. Later messages are dropped.
func TestRunEnds(t *testing.T) {
	p := &peer{}
	p.gate.Lock()
	defer p.gate.Unlock()
	address, _ := serve(t, p, "127.0.0.1:0")
	cfg := transport.DefaultConfig()
	cfg.Dial = dialer(t, address)
	tr := transport.New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- tr.Run(ctx) }()
	for i := range uint64(200) {
		tr.Send(message(i, 1<<16))
	}
	cancel()
	select {
	case <-done:
	case <-time.After(patience):
		t.Fatal("run did not end")
	}
	const later = 10_000
	before := tr.Dropped()
	for i := range uint64(later) {
		tr.Send(message(i, 1<<10))
	}
	if n := tr.Dropped() - before; n != later {
		t.Fatalf("%d of %d later messages were dropped", n, later)
	}
}

// A stream for a range snapshot reaches its peer. Snapshot returns an error for an unknown store.
func TestSnapshotStream(t *testing.T) {
	address, _ := serve(t, &peer{}, "127.0.0.1:0")
	cfg := transport.DefaultConfig()
	cfg.Dial = dialer(t, address)
	tr := transport.New(cfg)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	s, err := tr.Snapshot(ctx, 2)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Send(&internalpb.SnapshotChunk{}); err != nil {
		t.Fatal(err)
	}
	if r, err := s.Recv(); err != nil || r.Reason != "no" {
		t.Fatalf("%v, %v", r, err)
	}
	if _, err := tr.Snapshot(ctx, 3); err == nil {
		t.Fatal("a stream to nowhere")
	}
}

// A peer that is added just before the context ends does not outlive Run, and one that comes after that never starts.
func TestRunWaitsForAPeerThatComesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var dialed atomic.Int32
		cfg := transport.DefaultConfig()
		cfg.Dial = func(proto.StoreID) (grpc.ClientConnInterface, error) {
			cancel()
			time.Sleep(time.Second)
			dialed.Add(1)
			return nil, errors.New("the store is not known")
		}
		tr := transport.New(cfg)
		for i := range 2 {
			time.AfterFunc(time.Duration(i+1)*time.Millisecond, func() { tr.Send(&internalpb.RaftMessage{ToStore: uint64(i + 2)}) })
		}
		_ = tr.Run(ctx) // always nil
		if dialed.Load() == 0 {
			t.Error("Run has returned before the peer's goroutine")
		}
		if time.Sleep(time.Minute); dialed.Load() > 1 {
			t.Error("a peer has started after the end of the context")
		}
	})
}
