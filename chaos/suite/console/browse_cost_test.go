//go:build integration

package console_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

var (
	browseKeys    = flag.Int("keys", 0, "how many keys the large tenant of TestBrowserCost has; 0: not run")
	browseStreams = flag.Int("streams", 100_000, "how many streams it has")
	browseRounds  = flag.Int("rounds", 200, "how often TestBrowserCost asks for each page")
)

const (
	browseSmall = 1000 // keys, and streams, of the other tenant
	roomRecords = 100  // in the one stream whose page is measured
)

func keyName(i int) string {
	return fmt.Sprintf("%s%08d", []string{"cart/", "session:", "user/"}[i%3], i/3)
}
func streamName(i int) string { return fmt.Sprintf("room/%08d", i) }

// TestBrowserCost compares the pages of the data browser for a large and a small tenant of one cluster. It asks the two in
// turn, prints the medians and their ratios, and judges none.
func TestBrowserCost(t *testing.T) {
	if *browseKeys == 0 {
		t.Skip("needs time: run make bench CASE=browser")
	}
	c := newCluster(t, proc.Options{})
	var tenants [2]struct {
		link  string
		pages []string
	}
	for i, size := range [][2]int{{browseSmall, browseSmall}, {max(*browseKeys, browseSmall), max(*browseStreams, browseSmall)}} {
		name, keys, streams := fmt.Sprint("tenant-", i), size[0], size[1]
		c.fillTenant(name, keys, streams)
		tenants[i].link = c.consoleOf(c.credential("tenant", "credential", "create", name)) + "pages/"
		tenants[i].pages = []string{"keys", "keys?prefix=user/", "keys?from=" + keyName(keys/2), "key?key=" + keyName(keys/2),
			"streams", "streams?prefix=room/&from=" + streamName(streams/2), "stream?stream=" + streamName(streams/2)}
	}
	t.Logf("%d keys and %d streams against %d of each; medians of %d", *browseKeys, *browseStreams, browseSmall, *browseRounds)
	worst := 0.0
	for page, name := range []string{"first keys", "keys of a prefix", "keys in the middle", "one key", "first streams", "streams in the middle", "one stream"} {
		var times [2][]time.Duration
		for _, i := range measure.Alternate(*browseRounds, 0, 1) {
			began := time.Now()
			body := get(t, tenants[i].link+tenants[i].pages[page])
			if times[i] = append(times[i], time.Since(began)); strings.Contains(body, `"error":`) || !strings.Contains(body, "some text") && !strings.Contains(body, "room/0") {
				t.Fatalf("%s: %.500s", name, body)
			}
		}
		small, large := measure.Quantile(times[0], 0.5), measure.Quantile(times[1], 0.5)
		worst = max(worst, float64(large)/float64(small))
		t.Logf("%-22s small %-9v large %-9v ratio %.2f", name, small.Round(time.Microsecond), large.Round(time.Microsecond), float64(large)/float64(small))
	}
	t.Logf("the highest ratio is %.2f", worst)
}

func (c *cluster) fillTenant(name string, keys, streams int) {
	ctx, value := c.t.Context(), []byte(strings.Repeat("some text ", 10))
	cl, err := c.Tenant(ctx, name)
	must(c.t, err)
	var g errgroup.Group
	g.SetLimit(4)
	commit := func(t client.Transaction) {
		g.Go(func() error {
			_, err := cl.Commit(ctx, t)
			return err
		})
	}
	for first := 0; first < keys; first += 1000 {
		var t client.Transaction
		for i := first; i < min(first+1000, keys); i++ {
			t.Mutations = append(t.Mutations, client.Mutation{Key: []byte(keyName(i)), Value: value})
		}
		commit(t)
	}
	for first := 0; first < streams; first += 100 {
		var t client.Transaction
		for i := first; i < min(first+100, streams); i++ {
			records := []client.Record{{Body: value}}
			if i == streams/2 {
				records = slices.Repeat(records, roomRecords)
			}
			t.Appends = append(t.Appends, client.Append{Stream: streamName(i), Records: records})
		}
		commit(t)
	}
	must(c.t, g.Wait())
}
