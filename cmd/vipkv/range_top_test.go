package main

import (
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestTopRefusesALimitOutOfRange(t *testing.T) {
	for _, limit := range []string{"0", "1001"} {
		if code, _, _ := vipkv(t, "", "range", "top", "--limit", limit); code != cli.ExitUsage {
			t.Errorf("--limit %s: exit %d", limit, code)
		}
	}
}
