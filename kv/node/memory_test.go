package node

import (
	"os"
	"testing"
)

func TestCacheFollowsTheMachinesMemory(t *testing.T) {
	const meminfo = "/proc/meminfo"
	const limit2, limit1 = "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"
	machine := "MemTotal:       16777216 kB\nMemFree:         1 kB\n" // 16 GiB
	for _, c := range []struct {
		name  string
		files map[string]string
		want  int64
	}{
		{"machine", map[string]string{meminfo: machine}, 2 << 30},
		{"container", map[string]string{meminfo: machine, limit2: "1073741824\n"}, 128 << 20},
		{"container, version 1", map[string]string{meminfo: machine, limit1: "1073741824\n"}, 128 << 20},
		{"no limit", map[string]string{meminfo: machine, limit2: "max\n"}, 2 << 30},
		{"no limit, version 1", map[string]string{meminfo: machine, limit1: "9223372036854771712\n"}, 2 << 30},
		{"no limit, version 1, without meminfo", map[string]string{limit1: "9223372036854771712\n"}, cacheBytesUnknown},
		{"small", map[string]string{limit2: "67108864"}, cacheBytesMin},
		{"large", map[string]string{meminfo: "MemTotal: 1073741824 kB"}, 128 << 30},
		{"another system", nil, cacheBytesUnknown},
	} {
		read := func(file string) ([]byte, error) {
			if text, ok := c.files[file]; ok {
				return []byte(text), nil
			}
			return nil, os.ErrNotExist
		}
		if got := defaultCacheBytes(memoryBytes(read)); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.name, got, c.want)
		}
	}
}
