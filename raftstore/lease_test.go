package raftstore_test

import (
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
)

// The leaders of a stuck worker are replaced, and its store still notices when another store fails.
func TestStuckWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{Mem: true})
		leaseholder := func(except proto.StoreID) (holder proto.StoreID) {
			c.Wait("a store has the lease", func() bool {
				for holder = 1; holder <= 3; holder++ {
					if _, ok := c.Node(holder).Store().Lease(userRange); ok && holder != except {
						return true
					}
				}
				return false
			})
			return holder
		}
		first := leaseholder(0)
		stuck, release := c.Node(first).Store(), make(chan struct{})
		defer close(release)
		stuck.Block(userRange, release)
		second := leaseholder(first)
		if _, ok := stuck.Lease(userRange); ok {
			t.Error("the stuck store has kept its lease")
		}
		before := stuck.Withdrawals()
		c.Crash(second)
		c.Wait("the stuck store withdraws its support", func() bool { return stuck.Withdrawals() > before })
	})
}
