package proc_test

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The defaults keep the test short. The full test is "-busy-rate 1000 -busy-for 15m".
var (
	busyRate = flag.Int("busy-rate", 100, "appends a second of TestBusyStream")
	busyFor  = flag.Duration("busy-for", 9*time.Second, "how long TestBusyStream appends")
)

const busyStream = "room"

// busy is one conversation under load.
type busy struct {
	cl *client.Client

	mu struct {
		sync.Mutex
		seqs []uint64 // record number by message
		errs []error
	}
}

func (b *busy) append(ctx context.Context, i int) (client.Appended, error) {
	id := fmt.Sprint("message ", i)
	return b.cl.Append(ctx, busyStream, []client.Record{{ClientID: id, Body: []byte(id)}}, client.AppendOptions{})
}

// send appends a message, and sends every twentieth message again at once.
func (b *busy) send(ctx context.Context, i int) {
	a, err := b.append(ctx, i)
	if err == nil && i%20 == 0 {
		err = b.again(ctx, i, a.FirstSeq)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.seqs[i] = a.FirstSeq
	if err != nil {
		b.mu.errs = append(b.mu.errs, fmt.Errorf("message %d: %w", i, err))
	}
}

func (b *busy) again(ctx context.Context, i int, seq uint64) error {
	a, err := b.append(ctx, i)
	if err == nil && (!a.Duplicate || a.FirstSeq != seq) {
		err = fmt.Errorf("sent again it became record %d, not %d: %+v", a.FirstSeq, seq, a)
	}
	return err
}

// A busy conversation must accept all messages and hold each of them once, without gaps, although its leader is
// killed, messages are resent, and records are truncated.
func TestBusyStream(t *testing.T) {
	c := newCluster(t, proc.Options{Binary: bin.release})
	credential, err := c.NewTenant(t.Context(), "busy")
	must(t, err)
	b := &busy{}
	b.cl, err = client.Open(t.Context(), client.Options{Endpoints: c.Endpoints(), Credential: credential,
		Timeout: smokePatience})
	must(t, err)
	defer b.cl.Close()
	n := int(busyFor.Seconds() * float64(*busyRate))
	b.mu.seqs = make([]uint64, n)
	killed := 0
	var running sync.WaitGroup
	start := time.Now()
	for i := range n {
		time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / time.Duration(*busyRate))))
		running.Go(func() { b.send(t.Context(), i) })
		switch i {
		case n / 3:
			killed = streamLeader(t, c, credential)
			must(t, c.Process(killed).Kill())
		case n / 2:
			must(t, c.Start(killed))
		case n * 2 / 3:
			running.Go(func() { b.truncate(t) })
		}
	}
	running.Wait()
	for _, err := range b.mu.errs[:min(len(b.mu.errs), 10)] {
		t.Error(err)
	}
	seen := make([]bool, n+1)
	for i, seq := range b.mu.seqs {
		if seq == 0 || seq > uint64(n) || seen[seq] {
			t.Fatalf("message %d of %d is record %d", i, n, seq)
		}
		seen[seq] = true
	}
	h, err := b.cl.Head(t.Context(), busyStream)
	must(t, err)
	if h.LastSeq != uint64(n) {
		t.Errorf("%d messages are %d records", n, h.LastSeq)
	}
	t.Logf("%d messages in %s, %d errors; node %d was killed", n, time.Since(start).Round(time.Second), len(b.mu.errs), killed)
}

// truncate removes the older half of the records and resends some of their messages.
func (b *busy) truncate(t *testing.T) {
	h, err := b.cl.Head(t.Context(), busyStream)
	if err != nil {
		t.Error(err)
		return
	}
	floor, err := b.cl.Truncate(t.Context(), busyStream, h.LastSeq/2)
	if err != nil {
		t.Error(err)
		return
	}
	b.mu.Lock()
	seqs := append([]uint64(nil), b.mu.seqs...)
	b.mu.Unlock()
	for i := 0; i < len(seqs); i += 20 {
		// Only messages of the last 9 minutes: ids of older ones may be forgotten.
		if seqs[i] == 0 || seqs[i] >= floor || len(seqs)*2/3-i > *busyRate*60*9 {
			continue
		}
		if err := b.again(t.Context(), i, seqs[i]); err != nil {
			t.Errorf("message %d, after a truncation: %v", i, err)
		}
	}
}

func streamLeader(t *testing.T, c *proc.Cluster, credential string) (leader int) {
	t.Helper()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+credential)
	must(t, observe.WaitFor(ctx, smokePatience, "the stream's range has a leader", func() (string, error) {
		r, err := vipkvpb.NewKVClient(dialClient(t, c, 1)).Locate(ctx, &vipkvpb.LocateRequest{
			Start: append([]byte{'s'}, busyStream...), Limit: 1})
		if err != nil {
			return err.Error(), nil
		}
		for n := 1; n <= c.Len(); n++ {
			if len(r.Ranges) > 0 && r.Ranges[0].LeaderEndpoint == c.Endpoint(n) {
				leader = n
				return "", nil
			}
		}
		return "it is not known", nil
	}))
	return leader
}
