package proc_test

import (
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	gapRanges = 6
	gapWarm   = 2 * time.Second
	gapHold   = 8 * time.Second // after the kill; the node stays down
)

// Measures the write gap: the longest time between two acknowledgements on any range, when the node that leads the
// most ranges is killed and stays down, under an open loop of 20 writes a second for each range. It prints the gap
// beside that of the seconds before the fault. The only limit is that writes must go on.
func TestAcceptWriteGap(t *testing.T) {
	ctx := t.Context()
	c := newCluster(t, proc.Options{})
	cl, err := c.Tenant(ctx, "gap")
	must(t, err)
	var keys [][]byte
	for i := range gapRanges {
		keys = append(keys, fmt.Appendf(nil, "key-%d", i))
	}
	_, err = c.SplitAndWait(ctx, "gap", keys...)
	must(t, err)
	must(t, c.WaitHealthy(ctx, 3))
	var gaps, quiet []time.Duration
	for trial := range *set.trials {
		probe := load.StartProbe(cl, keys)
		time.Sleep(gapWarm + rand.N(time.Second)) // a random phase of ticks and heartbeats
		victim := leading(t, c)
		killed := probe.Now()
		must(t, c.Kill(victim))
		time.Sleep(gapHold)
		for _, key := range keys { // writes go on while the node is down
			_, err := cl.Put(ctx, key, nil, client.PutOptions{})
			must(t, err)
		}
		end := probe.Now()
		writes := probe.Stop()
		all := check.Gaps(writes, check.ByKey)
		before, after := check.LongestGap(all, killed-int64(gapWarm), killed), check.LongestGap(all, killed, end)
		t.Logf("trial %d: node %d killed: gap %v (%v before); %v", trial+1, victim,
			after.Round(time.Millisecond), before.Round(time.Millisecond), history.CountAll(writes))
		gaps, quiet = append(gaps, after.Round(time.Millisecond)), append(quiet, before.Round(time.Millisecond))
		must(t, c.Start(victim))
		must(t, c.WaitHealthy(ctx, 3))
		must(t, c.WaitCaughtUp(t.Context()))
	}
	t.Logf("write gap over %d trials, %d ranges: p50 %v, max %v; without a fault: p50 %v, max %v", len(gaps), len(keys),
		measure.Quantile(gaps, 0.5), slices.Max(gaps), measure.Quantile(quiet, 0.5), slices.Max(quiet))
}

// dialClient connects to a node's client port like a client in another language: it trusts only the cluster's
// authority and verifies the node's certificate in the usual way.
func dialClient(t *testing.T, c *proc.Cluster, n int) *grpc.ClientConn {
	t.Helper()
	key, err := c.AdminCredential()
	must(t, err)
	cl, err := client.Open(t.Context(), client.Options{Endpoints: c.Endpoints(), Credential: key})
	must(t, err)
	defer cl.Close()
	root, err := cl.Authority(t.Context())
	must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(root)
	return dial(t, c.Endpoint(n), credentials.NewClientTLSFromCert(roots, ""))
}

func dial(t *testing.T, addr string, transport credentials.TransportCredentials) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(transport))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}
