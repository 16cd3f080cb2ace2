package compat_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func sampleSystemPolicy() *vipkvpb.PlacementPolicy {
	return &vipkvpb.PlacementPolicy{Replicas: 3, Leaders: map[string]string{"pool": samplePool}}
}

// placeSystemRange gives the system range the sampleSystemPolicy.
func placeSystemRange(t *testing.T, admin *client.Admin) {
	_, err := admin.PlaceSystemRange(t.Context(), sampleSystemPolicy())
	must(t, err)
	checkSystemRange(t, admin)
}

func checkSystemRange(t *testing.T, admin *client.Admin) {
	must(t, observe.WaitFor(t.Context(), patience, "wait for the system range's placement", func() (string, error) {
		p, err := admin.SystemRangePlacement(t.Context())
		if err != nil || !proto.Equal(p.Policy, sampleSystemPolicy()) || p.RangesPlaced != 1 {
			return "it is " + p.String(), err
		}
		return "", nil
	}))
}
