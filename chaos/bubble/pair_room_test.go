package bubble_test

import (
	"testing"
	"time"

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
		disks := smallDisks{}
		p := newPaired(t, 1, func(name string, o *bubble.Options) {
			if name == "west" {
				disks.amend(o)
			}
		})
		shop, neighbour := &filler{t: t, store: sure(p.east.Tenant(t.Context(), "shop"))(t)}, &filler{t: t, store: sure(p.west.Tenant(t.Context(), "neighbour"))(t)}
		for range size / bigValue {
			must(t, shop.put())
		}
		disks.leave(t, room)
		sure(p.east.admin.AddStandby(t.Context(), &vipkvpb.AddStandbyRequest{Tenants: choice("shop")}))(t)
		p.west.await("shop", "no disk space")
		time.Sleep(5 * time.Second)
		if left := disks.room(t); left < smallReserve/8 {
			t.Errorf("the copy has left %d KiB", left>>10)
		}
		must(t, neighbour.put())
		disks[1].Grow(smallDisk)
		p.west.await("shop", "standby following;")
	})
}
