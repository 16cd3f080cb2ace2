package bubble_test

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// smallDisks are the disks of a cluster, by node.
type smallDisks map[int]*faultfs.SmallFS

func (d smallDisks) amend(o *bubble.Options) {
	o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) { n.DiskReserveBytes = smallReserve }
	o.WrapFS = func(n int, fs engine.FS) engine.FS {
		d[n] = faultfs.NewSmallFS(fs, 4*smallDisk)
		return d[n]
	}
}

// leave fills all disks until so many bytes are free above the reserve.
func (d smallDisks) leave(t *testing.T, bytes uint64) {
	for _, disk := range d {
		must(t, disk.Fill(smallReserve+bytes))
	}
	time.Sleep(2 * time.Second)
}

// room returns the least that a disk has free above the reserve.
func (d smallDisks) room(t *testing.T) (least int64) {
	least = 4 * smallDisk
	for _, disk := range d {
		least = min(least, int64(sure(disk.GetDiskUsage(""))(t).AvailBytes)-smallReserve)
	}
	return least
}

func TestLoadThatDoesNotFitLeavesRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: loads 20 MiB on three nodes")
	}
	const room = 28 << 20
	disks := smallDisks{}
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		neighbour := &filler{t: t, store: sure(w.Tenant(t.Context(), "neighbour"))(t)}
		disks.leave(t, room)
		req := &vipkvpb.BeginRestoreRequest{Name: "acme", Origin: &vipkvpb.TenantOrigin{Kind: "import"}}
		l := sure(load.Begin(t.Context(), w.admin, req, load.Settings{}))(t)
		for i := 0; i < 2*room/bigValue && l.Key(&vipkvpb.Item{Key: neighbour.key(i), Value: neighbour.value(i)}) == nil; i++ {
			time.Sleep(time.Millisecond)
		}
		_, err := l.Finish(t.Context())
		l.Close()
		time.Sleep(2 * time.Second)
		full, ok := errors.AsType[*rpcerr.DiskFullError](err)
		if left := disks.room(t); !ok || full.NeededBytes <= full.FreeBytes || left < smallReserve/8 || left > room-8<<20 {
			t.Fatalf("the load has left %d KiB, and ended with %v", left>>10, err)
		}
		must(t, neighbour.put())

		sure(w.admin.DeleteTenant(t.Context(), "acme"))(t)
		for began := time.Now(); disks.room(t) < room-4<<20; time.Sleep(time.Second) {
			if time.Since(began) > 15*time.Second {
				t.Fatalf("%d KiB are free after the deletion", disks.room(t)>>10)
			}
		}
	}, disks.amend)
}

func TestCloneIsRefusedOnlyIfItCannotFit(t *testing.T) {
	const values = 16
	disks := smallDisks{}
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		ctx := t.Context()
		acme := &filler{t: t, store: sure(w.Tenant(ctx, "acme"))(t)}
		for range values {
			must(t, acme.put())
		}
		time.Sleep(10 * time.Second)
		clone := func() error {
			disks.leave(t, values*bigValue/2)
			source := sure(restore.FromCluster(ctx, w.admin, "acme", 0))(t)
			defer source.Close()
			return errorOf(source.Into(ctx, w.admin, restore.Target{Name: "copy"}))
		}
		err := clone()
		if full, ok := errors.AsType[*rpcerr.DiskFullError](err); !ok || full.NeededBytes/bigValue != values || full.FreeBytes < 1<<20 {
			t.Fatalf("the clone has ended with %v", err)
		}
		fails(t, err, "needs at least 8.0MiB")
		if _, err := w.admin.GetTenant(ctx, "copy"); status.Code(err) != codes.NotFound {
			t.Fatalf("the refusal has left a tenant: %v", err)
		}

		// The tenant's size still includes the deleted values, and the disk has less than a quarter of the reserve to spare.
		for i := 1; i < values; i++ {
			sure(acme.store.Delete(ctx, acme.key(i), client.DeleteOptions{}))(t)
		}
		must(t, clone())
	}, disks.amend)
}

// The follower's disk is small, and the journal is negligible on the others.
func TestPairDropsAJournalThatFillsAFollower(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: writes 30 MiB on three nodes")
	}
	inBubble(t, func(t *testing.T) {
		disks := smallDisks{}
		p := newPaired(t, 3, func(name string, o *bubble.Options) {
			if name == "east" {
				disks.amend(o)
			}
		})
		for _, d := range disks {
			d.Grow(100 << 30)
		}
		must(t, p.east.admin.DrainNode(t.Context(), 3, 0)) // so it leads nothing
		p.cut()
		bank := &filler{t: t, store: p.bank}
		for range 60 {
			must(t, bank.put())
		}
		time.Sleep(90 * time.Second)
		if state := p.east.await("bank", "primary").State; state == vipkvpb.PairState_PAIR_STATE_STALE {
			t.Fatal("the journal was dropped while all disks had room")
		}
		must(t, disks[3].Fill(smallReserve+4<<20))
		p.east.await("bank", "primary stale: the primary's journal was full")
	})
}
