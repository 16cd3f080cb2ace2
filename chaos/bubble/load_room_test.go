package bubble_test

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestLoadThatDoesNotFitLeavesRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: loads 20 MiB on three nodes")
	}
	const room = 28 << 20
	disks := bubbletest.SmallDisks{}
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		neighbour := &bubbletest.Filler{T: t, Store: sure(w.Tenant(t.Context(), "neighbour"))(t)}
		disks.Leave(t, room)
		req := &vipkvpb.BeginRestoreRequest{Name: "acme", Origin: &vipkvpb.TenantOrigin{Kind: "import"}}
		l := sure(load.Begin(t.Context(), w.admin, req, load.Settings{}))(t)
		for i := 0; i < 2*room/bubbletest.BigValue && l.Key(&vipkvpb.Item{Key: neighbour.Key(i), Value: neighbour.Value(i)}) == nil; i++ {
			time.Sleep(time.Millisecond)
		}
		_, err := l.Finish(t.Context())
		l.Close()
		time.Sleep(2 * time.Second)
		full, ok := errors.AsType[*rpcerr.DiskFullError](err)
		if left := disks.Room(t); !ok || full.NeededBytes <= full.FreeBytes || left < bubbletest.SmallReserve/8 || left > room-8<<20 {
			t.Fatalf("the load has left %d KiB, and ended with %v", left>>10, err)
		}
		must(t, neighbour.Put())

		sure(w.admin.DeleteTenant(t.Context(), "acme"))(t)
		for began := time.Now(); disks.Room(t) < room-4<<20; time.Sleep(time.Second) {
			if time.Since(began) > 15*time.Second {
				t.Fatalf("%d KiB are free after the deletion", disks.Room(t)>>10)
			}
		}
	}, disks.Amend)
}

func TestCloneIsRefusedOnlyIfItCannotFit(t *testing.T) {
	const values = 16
	disks := bubbletest.SmallDisks{}
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		ctx := t.Context()
		acme := &bubbletest.Filler{T: t, Store: sure(w.Tenant(ctx, "acme"))(t)}
		for range values {
			must(t, acme.Put())
		}
		time.Sleep(10 * time.Second)
		clone := func() error {
			disks.Leave(t, values*bubbletest.BigValue/2)
			source := sure(restore.FromCluster(ctx, w.admin, "acme", 0))(t)
			defer source.Close()
			return errorOf(source.Into(ctx, w.admin, restore.Target{Name: "copy"}))
		}
		err := clone()
		if full, ok := errors.AsType[*rpcerr.DiskFullError](err); !ok || full.NeededBytes/bubbletest.BigValue != values || full.FreeBytes < 1<<20 {
			t.Fatalf("the clone has ended with %v", err)
		}
		fails(t, err, "needs at least 8.0MiB")
		if _, err := w.admin.GetTenant(ctx, "copy"); status.Code(err) != codes.NotFound {
			t.Fatalf("the refusal has left a tenant: %v", err)
		}

		// The tenant's size still includes the deleted values, and the disk has less than a quarter of the reserve to spare.
		for i := 1; i < values; i++ {
			sure(acme.Store.Delete(ctx, acme.Key(i), client.DeleteOptions{}))(t)
		}
		must(t, clone())
	}, disks.Amend)
}
