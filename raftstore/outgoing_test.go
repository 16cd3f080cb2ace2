package raftstore

import (
	"errors"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// A shortened range snapshot was offered with the size of the whole range, so a store with room for it refused it.
func TestShortSnapshotClaimsWholeSize(t *testing.T) {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	state, err := gproto.Marshal(&internalpb.RangeState{
		Desc: &internalpb.Descriptor{RangeId: 2}, Bytes: 1100})
	var b storage.Batch
	b.Set(keys.Local(2, keys.KindApplied), state)
	b.Set(keys.Data([]byte("a")), make([]byte, 100))
	b.Set(keys.Data([]byte("x")), make([]byte, 1000))
	if err := errors.Join(err, e.Commit(&b, false)); err != nil {
		t.Fatal(err)
	}
	h, err := new(heldSizes).header(e, replica.SendSnapshot{
		Range: 2, Template: &internalpb.RaftMessage{SnapshotEnd: []byte("m")}})
	if err := errors.Join(err, e.Close()); err != nil {
		t.Fatal(err)
	}
	if size := h.ApproximateBytes; size < 100 || size > 200 {
		t.Errorf("offered with %d bytes, want about 100", size)
	}
}
