package pairs_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"

	"github.com/vipkv/vipkv/chaos/bubble"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// West serves a tenant of its own, and has too little room for the standby of the shop.
func TestFirstCopyThatDoesNotFitLeavesRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: copies 24 MiB")
	}
	const room, size = 16 << 20, 24 << 20
	inBubble(t, func(t *testing.T) {
		disks := bubbletest.SmallDisks{}
		p := newPaired(t, 1, func(name string, o *bubble.Options) {
			if name == "west" {
				disks.Amend(o)
			}
		})
		shop, neighbour := &bubbletest.Filler{T: t, Store: sure(p.east.Tenant(t.Context(), "shop"))(t)}, &bubbletest.Filler{T: t, Store: sure(p.west.Tenant(t.Context(), "neighbour"))(t)}
		for range size / bubbletest.BigValue {
			must(t, shop.Put())
		}
		disks.Leave(t, room)
		sure(p.east.admin.AddStandby(t.Context(), &vipkvpb.AddStandbyRequest{Tenants: choice("shop")}))(t)
		p.west.await("shop", "no disk space")
		time.Sleep(5 * time.Second)
		if left := disks.Room(t); left < bubbletest.SmallReserve/8 {
			t.Errorf("the copy has left %d KiB", left>>10)
		}
		must(t, neighbour.Put())
		disks[1].Grow(bubbletest.SmallDisk)
		p.west.await("shop", "standby following;")
	})
}

// The follower's disk is small, and the journal is negligible on the others.
func TestPairDropsAJournalThatFillsAFollower(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: writes 30 MiB on three nodes")
	}
	inBubble(t, func(t *testing.T) {
		disks := bubbletest.SmallDisks{}
		p := newPaired(t, 3, func(name string, o *bubble.Options) {
			if name == "east" {
				disks.Amend(o)
			}
		})
		for _, d := range disks {
			d.Grow(100 << 30)
		}
		must(t, p.east.admin.DrainNode(t.Context(), 3, 0)) // so it leads nothing
		p.cut()
		bank := &bubbletest.Filler{T: t, Store: p.bank}
		for range 60 {
			must(t, bank.Put())
		}
		time.Sleep(90 * time.Second)
		if state := p.east.await("bank", "primary").State; state == vipkvpb.PairState_PAIR_STATE_STALE {
			t.Fatal("the journal was dropped while all disks had room")
		}
		must(t, disks[3].Fill(bubbletest.SmallReserve+4<<20))
		p.east.await("bank", "primary stale: the primary's journal was full")
	})
}
