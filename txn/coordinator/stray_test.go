package coordinator_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A late prewrite leaves a stray intent of a committed transaction on a key that was deleted meanwhile. Garbage
// collection removes the key's versions. Recovery then failed to commit the intent, and the key stayed locked for ever.
func TestStrayIntentOnACollectedKeyIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, b := newWorld(t), []byte("b")
		var late *mvcc.Command
		c := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			switch cmd.Message.(type) {
			case *internalpb.PrewriteRequest:
				if !writesPrimary(cmd) {
					late = cmd
				}
			case *internalpb.ForgetRequest:
				return errDead
			}
			return nil
		}})
		if _, err := c.Commit(t.Context(), tenant, write(1, "ab", "1")); err != nil {
			t.Fatal(err)
		}
		w.execute(&vipkvpb.DeleteRequest{Key: b})
		if _, err := w.Send(t.Context(), late); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)

		// The walk starts the recovery, but its own proposal is faster.
		id := proto.RangeID(w.engine.RangeOf(keys.Plain(tenant, b)).RangeId)
		primary := proto.RangeID(w.engine.RangeOf(keys.Plain(tenant, []byte("a"))).RangeId)
		w.engine.SetLeads(primary, false)
		safe := proto.MakeTimestamp(time.Now().Add(-time.Minute).UnixMilli(), 0)
		if _, err := w.exec.Collect(t.Context(), id, mvcc.NewWalk(safe)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.engine.SetLeads(primary, true)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		get, _ := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: &vipkvpb.GetRequest{Key: b}})
		resp, err := w.Send(ctx, get)
		if err != nil || mvcc.AnswerOf[*vipkvpb.GetResponse](resp).Found {
			t.Errorf("get of the deleted key: %v, %v", resp, err)
		}
		w.checkClean()
	})
}
