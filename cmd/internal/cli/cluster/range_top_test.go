package cluster

import (
	"bytes"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTopSaysWhenASplitCannotHelp(t *testing.T) {
	busy := func(shape vipkvpb.LoadShape, hot *vipkvpb.HotSpot) *vipkvpb.BusyRange {
		return &vipkvpb.BusyRange{Start: keys.TenantPrefix(1), LeaderStore: 2,
			Load: &vipkvpb.RangeLoad{RangeId: 5, ReadLoad: 20, WriteLoad: 100, Shape: shape, HotSpot: hot}}
	}
	top := &vipkvpb.TopRangesResponse{
		Ranges: []*vipkvpb.BusyRange{
			busy(vipkvpb.LoadShape_LOAD_SHAPE_SINGLE, &vipkvpb.HotSpot{TenantId: 1, Name: []byte("a\x1b"), Stream: true, Share: 0.9}),
			busy(vipkvpb.LoadShape_LOAD_SHAPE_SPREAD, &vipkvpb.HotSpot{TenantId: 2, Name: []byte{0xff}, Share: 0.3}),
			busy(vipkvpb.LoadShape_LOAD_SHAPE_SEQUENTIAL, nil), busy(vipkvpb.LoadShape_LOAD_SHAPE_JOINED, nil)},
		Nodes: []*vipkvpb.NodeLoad{{NodeId: 1, Load: 120, Capacity: 1000}, {NodeId: 2, Pool: "vip"}},
	}
	var out bytes.Buffer
	a, names := &cli.App{Out: &out}, map[proto.TenantID]string{1: "acme"}
	if err := printTop(a, top, names); err != nil {
		t.Fatal(err)
	}
	if err := a.PrintJSON(topJSON(top, names)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`stream "a\x1b" of acme is 90 % of the load: a split cannot help`,
		`key "\xff" of tenant 2 is 30 % of the load` + "\n", "in their order: a split cannot help",
		"(shared)  120   12 %", "not reported yet", "a split would slow them", `"shape":"joined"`,
		`"hot_spot":{"name":"/w==","name_encoding":"base64","share":0.3`, `"load":120`, `"shape":"sequential"`,
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in\n%s", want, &out)
		}
	}
}
