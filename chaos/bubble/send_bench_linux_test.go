package bubble_test

import (
	"syscall"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

// benchTenant returns the client of a tenant on a new node.
func benchTenant(b *testing.B) *client.Client {
	cluster, err := bubble.New(b.Context(), 1, bubble.Options{Dir: b.TempDir(), UntrackedDisks: true}) // in real time
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = cluster.Close() })
	c, err := cluster.Tenant(b.Context(), "acme")
	if err != nil {
		b.Fatal(err)
	}
	return c
}

// benchCPU measures op. The CPU time is that of the client and the node together.
func benchCPU(b *testing.B, op func()) {
	cpuNanos := func() int64 {
		var used syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
			b.Fatal(err)
		}
		return used.Utime.Nano() + used.Stime.Nano()
	}
	b.ReportAllocs()
	before := cpuNanos()
	for b.Loop() {
		op()
	}
	b.ReportMetric(float64(cpuNanos()-before)/float64(b.N), "cpu-ns/op")
}

// BenchmarkSend sends messages without labels or notices.
func BenchmarkSend(b *testing.B) {
	c, members := benchTenant(b), []client.Member{{User: "ada"}, {User: "bob"}}
	if _, err := c.SetMembers(b.Context(), "chat", client.MemberChanges{Set: members, Record: &client.Record{}}); err != nil {
		b.Fatal(err)
	}
	benchCPU(b, func() {
		if _, err := c.Send(b.Context(), "chat", "ada", client.Record{Body: make([]byte, 100)}, client.SendOptions{}); err != nil {
			b.Fatal(err)
		}
	})
}
