package backup

import (
	"testing"

	"github.com/vipkv/vipkv/kv/backup/archive"
)

func TestChainsEndBySize(t *testing.T) {
	for tip, want := range map[archive.Tip]bool{
		{FullBytes: 1 << 10, Incrementals: 10, Bytes: 1 << 20}:     false,
		{FullBytes: 1 << 10, Incrementals: 255}:                    true,
		{FullBytes: 1 << 40, Incrementals: 2000, Bytes: 100 << 30}: false,
		{FullBytes: 1 << 40, Incrementals: 10, Bytes: 512 << 30}:   true,
	} {
		c := &tenantCopy{run: &run{Job: &Job{cfg: Config{FullAfter: 2500, FullBySize: true}}}, tip: tip}
		if got := c.atLimit(&archive.Part{}); got != want {
			t.Errorf("%+v: %t", tip, got)
		}
	}
}
