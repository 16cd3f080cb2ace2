//go:build linux

package salesday_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
)

// The shop has this many customers. Each has three devices and six conversations.
const (
	customers = 40
	keyPrefix = "customer"
)

// customer is a messenger with a name of its own, as package load requires.
type customer struct {
	workload.Workload
	prefix string
}

func (c customer) Name() string { return c.prefix }

func customerPrefix(i int) string { return fmt.Sprintf("%s%02d/", keyPrefix, i) }

// openShop starts the shop's clients. cfg needs a Rate or a Pace.
func openShop(t *testing.T, shop *client.Client, cfg load.Config) *load.Load {
	cfg.Stores = map[string]workload.Store{"": shop}
	for i := range customers {
		w, err := workload.New("messenger", workload.Options{Prefix: customerPrefix(i), Clients: 3})
		must(t, err)
		cfg.Workloads = append(cfg.Workloads, customer{w, customerPrefix(i)})
	}
	l, err := load.Start(t.Context(), cfg)
	must(t, err)
	t.Cleanup(l.Stop)
	return l
}

// measureMachine returns how many of the shop's operations a second this machine carries out without pauses, on three
// nodes and with as many ranges as the day will have.
func measureMachine(t *testing.T, binary string) float64 {
	ctx := t.Context()
	c, err := proc.New(ctx, proc.Options{Binary: binary, Dir: t.TempDir(), Set: []string{"load-balance-percent=0"}})
	must(t, err)
	defer func() { must(t, c.Close()) }()
	shop, err := c.Tenant(ctx, "shop")
	must(t, err)
	admin, err := c.Admin(ctx)
	must(t, err)
	id := tenantID(t, admin, "shop")
	for i := 0; i < customers; i += 3 {
		prefix := []byte(customerPrefix(i))
		for _, key := range [][]byte{keys.Plain(id, prefix), keys.StreamPrefix(id, prefix)} {
			_, err := admin.SplitRange(ctx, key)
			must(t, err)
		}
	}
	l := openShop(t, shop, load.Config{Pace: time.Microsecond})
	defer l.Stop()
	must(t, observe.Sleep(ctx, 4*time.Second))
	from := l.Now()
	must(t, observe.Sleep(ctx, 6*time.Second))
	return float64(l.Since(from).OK) / time.Duration(l.Now()-from).Seconds()
}

// unanswered returns the operations that did not succeed, except those that the cluster refused because of what another
// device had written: that is the answer that their conditions ask for. conflicts counts the latter.
func unanswered(ops []history.Op) (failed []history.Op, conflicts int) {
	conflict := regexp.MustCompile(`condition \d+ failed|other clients changed`)
	for _, op := range ops {
		switch {
		case op.Type == history.OK:
		case conflict.MatchString(op.Err):
			conflicts++
		default:
			failed = append(failed, op)
		}
	}
	return failed, conflicts
}
