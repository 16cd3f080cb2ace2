package console

import (
	"fmt"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// standbyLagWarnMs is the lag at which the alert VIPKVStandbyBehind fires.
const standbyLagWarnMs = 30_000

// standbyTiles returns the first page's tile for a cluster with a peer, and otherwise none.
func standbyTiles(s *vipkvpb.StandbySummary) []tile {
	if s == nil {
		return nil
	}
	t := tile{Label: "Standby lag", Value: millis(float64(s.LagMs)), Sub: "paired with " + s.Peer, Tone: good, Link: "#/tenants"}
	if s.Primaries+s.Standbys == s.Copying {
		t.Value = unknown
	}
	switch {
	case !s.Connected:
		t.Sub, t.Tone = "no link to "+s.Peer, bad
	case s.Copying > 0:
		t.Sub, t.Tone = fmt.Sprint("copying ", counted(int(s.Copying), "tenant")), warn
	case s.Readiness != nil && !s.Readiness.Ready:
		t.Sub, t.Tone = "not ready: see vipkv standby status", warn
	case s.LagMs > standbyLagWarnMs:
		t.Tone = warn
	}
	return []tile{t}
}
