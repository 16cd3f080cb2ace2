package pair

import (
	"slices"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/standby/link"
)

// lanes has a client for each follow.Lane. Each connects when it is first used.
type lanes [follow.Lanes]*link.Client

func newLanes(d link.Dialer, site link.PeerFunc) (all lanes) {
	for i := range all {
		all[i] = link.NewClient(d, site)
	}
	return all
}

// progress returns a function that reports whether answers have arrived on any lane since this call.
func (all lanes) progress() func() bool {
	var each []func() bool
	for _, c := range all {
		each = append(each, c.Progress())
	}
	return func() bool { return slices.ContainsFunc(each, func(made func() bool) bool { return made() }) }
}

func (all lanes) reset() {
	for _, c := range all {
		c.Reset()
	}
}

func (all lanes) close() {
	for _, c := range all {
		c.Close()
	}
}
