//go:build linux && chaos

package logdisk

import (
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

func TestMutants(t *testing.T) {
	for mutant, check := range map[string]func(*testing.T) error{
		"direct-write-without-sync": countFlushes,
		"cached-write-without-sync": losePower,
	} {
		t.Run(mutant, func(t *testing.T) {
			must(t, fault.Enable(mutant))
			defer func() { must(t, fault.Enable("")) }()
			err := check(t)
			if t.Log(err); err == nil {
				t.Error("the mutant survives")
			}
		})
	}
}
