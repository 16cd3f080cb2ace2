package node

import "testing"

func TestDefaultCapacityCountsUsableCPUs(t *testing.T) {
	for _, c := range []struct {
		cpus  float64
		quota string
		want  float64
	}{{2, "max", 10_000}, {32, "50000", 2500}, {32, "400000", 20_000}, {32, "max", 80_000}, {128, "max", 80_000}} {
		read := readerOf(map[string]string{"/sys/fs/cgroup/cpu.max": c.quota + " 100000\n"})
		if got := defaultCapacity(withinCPUQuota(c.cpus, read)); got != c.want {
			t.Errorf("%+v: a capacity of %v", c, got)
		}
	}
}
