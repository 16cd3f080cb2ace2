package raftstore_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
)

// A new range had two of its three voters up, and stopped: one of them had missed the split, and waited for the old
// range, which had moved and lost its quorum.
func TestMissedSplitStopsNewRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := smallDisks(t, 4)
		_ = c.Node(3).Stop()
		c.MustPut(raftstoretest.Key("x"), []byte("before the split"))
		splitAtM(c)
		c.Place(userRange, 2, 3, 4)
		_ = c.Node(2).Stop()
		_ = c.Node(4).Stop()
		c.Node(3).Start()
		c.MustPut(raftstoretest.Key("x"), []byte("after the split"))

		s := c.Node(3).Store()
		view := s.NewView()
		_, err := s.StateIn(view, userRange)
		if _, refused := errors.AsType[*rpcerr.NotLeaderError](err); !refused {
			t.Errorf("the old replica would serve reads without its yielded keys: %v", err)
		}
		if err := errors.Join(view.Close(), c.Node(3).CheckDisk()); err != nil {
			t.Error(err)
		}
		c.Node(2).Start()
		c.Node(4).Start()
		c.CheckReplicas()
	})
}
