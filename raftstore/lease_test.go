package raftstore_test

import (
	"testing"
	"testing/synctest"
	"time"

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

// A store with a stuck worker must not keep a range that its other worker has won: it refuses all requests.
func TestStuckStoreKeepsNoRangeThatItWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{Mem: true})
		c.Place(proto.SystemRange, 1, 2, 3)
		if err := c.Node(1).Store().TransferLeader(t.Context(), userRange, 3); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		release := make(chan struct{})
		defer close(release)
		c.Node(3).Store().Block(userRange, release) // the system range has the other worker
		time.Sleep(time.Second)
		c.Crash(1) // the leader of the system range; store 3 has the first turn
		time.Sleep(time.Second)
		c.Node(1).Start()
		time.Sleep(time.Minute) // 300 election timeouts, with two healthy stores of three
		leader := c.LeaderStore(proto.SystemRange)
		s := c.Node(leader).Store()
		st, _ := s.Status(proto.SystemRange)
		if err := s.Confirm(t.Context(), proto.SystemRange, st.Term); err != nil {
			t.Errorf("store %d still leads the system range, in term %d, and answers: %v", leader, st.Term, err)
		}
	})
}
