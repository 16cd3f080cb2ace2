package raftstore_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
)

func TestMergeThatSafePointsForbidFreezesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const safePoint = 100
		store, _ := raftstoretest.New(t, raftstoretest.Options{Stores: 1, Mem: true}).WaitLeader(userRange)
		left, right, err := store.Split(t.Context(), userRange, raftstoretest.Key("m"))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		led, _ := store.Status(userRange)
		collect := &internalpb.CollectCommand{Past: &internalpb.Past{SafePoint: safePoint, Removals: 1}}
		if err := store.Propose(t.Context(), userRange, &internalpb.Command{EpochVersion: left.Epoch.Version, EvalTerm: led.Term,
			Kind: &internalpb.Command_Collect{Collect: collect}}); err != nil {
			t.Fatal(err)
		}
		m := replica.Merge{Epoch: left.Epoch, Right: right, SafePointMax: safePoint - 1}
		_, err = store.Merge(t.Context(), userRange, m)
		if _, ok := errors.AsType[*rpcerr.ThrottledError](err); !ok {
			t.Fatalf("a merge that would lose history: %v", err)
		}
		if st, _ := store.Status(proto.RangeID(right.RangeId)); st.Descriptor.Epoch.Version != right.Epoch.Version {
			t.Fatal("the right-hand range was frozen")
		}
		m.SafePointMax = safePoint
		if _, err := store.Merge(t.Context(), userRange, m); err != nil {
			t.Fatalf("once that history has expired: %v", err)
		}
	})
}
