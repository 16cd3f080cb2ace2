package console

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTheFirstPageShowsTheStandbysLag(t *testing.T) {
	if tiles := standbyTiles(nil); tiles != nil {
		t.Errorf("a cluster without a peer has %v", tiles)
	}
	for summary, want := range map[*vipkvpb.StandbySummary]tile{
		{Peer: "west", Connected: true, Primaries: 2, LagMs: 600}:   {Value: millis(600), Sub: "paired with west", Tone: good},
		{Peer: "west", Connected: true, Standbys: 2, LagMs: 60_000}: {Value: millis(60_000), Sub: "paired with west", Tone: warn},
		{Peer: "west", Connected: true, Primaries: 1, Copying: 1}:   {Value: unknown, Sub: "copying 1 tenant", Tone: warn},
		{Peer: "west", Primaries: 1, LagMs: 9000}:                   {Value: millis(9000), Sub: "no link to west", Tone: bad},
	} {
		if got := standbyTiles(summary)[0]; got.Value != want.Value || got.Sub != want.Sub || got.Tone != want.Tone {
			t.Errorf("%v: got %+v, want %+v", summary, got, want)
		}
	}
}
