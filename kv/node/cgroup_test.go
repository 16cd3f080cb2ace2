package node

import (
	"os"
	"testing"
)

func readerOf(files map[string]string) func(string) ([]byte, error) {
	return func(file string) ([]byte, error) {
		if text, ok := files[file]; ok {
			return []byte(text), nil
		}
		return nil, os.ErrNotExist
	}
}

func TestMemoryFollowsTheLimitOfTheOwnGroup(t *testing.T) {
	const v2 = "30 1 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n"
	const v1 = "31 1 0:27 / /cg/cpu rw - cgroup cgroup rw,cpu\n32 1 0:28 / /cg/mem rw - cgroup cgroup rw,blkio,memory\n"
	for _, c := range []struct {
		name, groups, mounts string
		files                map[string]string // the limit that counts is 500
	}{
		{"service", "0::/a.slice/b.service\n", v2, map[string]string{
			"/sys/fs/cgroup/a.slice/b.service/memory.max": "500\n", "/sys/fs/cgroup/a.slice/c.service/memory.max": "1\n"}},
		{"slice", "0::/a.slice/b.service\n", v2, map[string]string{
			"/sys/fs/cgroup/a.slice/b.service/memory.max": "900\n", "/sys/fs/cgroup/a.slice/memory.max": "500\n"}},
		{"MemoryHigh", "0::/b\n", v2, map[string]string{
			"/sys/fs/cgroup/b/memory.max": "max\n", "/sys/fs/cgroup/b/memory.high": "500\n"}},
		{"version 1", "5:cpu:/x\n4:blkio,memory:/a/b\n0::/x\n", v1 + v2, map[string]string{
			"/cg/mem/a/b/memory.limit_in_bytes": "500\n", "/cg/mem/x/memory.limit_in_bytes": "1\n",
			"/cg/mem/memory.limit_in_bytes": "9223372036854771712\n"}},
		{"part of the tree", "4:memory:/docker/c1/b\n", `32 1 0:28 /docker/c1 /c\040g rw - cgroup cgroup rw,memory`,
			map[string]string{"/c g/b/memory.limit_in_bytes": "500\n"}},
		{"outside the namespace", "0::/../b\n", v2, map[string]string{
			"/sys/fs/cgroup/memory.max": "500\n", "/sys/fs/cgroup/b/memory.max": "1\n"}},
		{"no list of mounts", "0::/a:b\n", "", map[string]string{"/sys/fs/cgroup/a:b/memory.max": "500\n"}},
	} {
		c.files["/proc/meminfo"] = "MemTotal: 1024 kB\n"
		c.files["/proc/self/cgroup"], c.files["/proc/self/mountinfo"] = c.groups, c.mounts
		if got := memoryBytes(readerOf(c.files)); got != 500 {
			t.Errorf("%s: %d bytes, want 500", c.name, got)
		}
	}
}

func FuzzMemoryLimitFiles(f *testing.F) {
	f.Add("0::/a/b\n4:memory:/c\n", "30 1 0:26 /a /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n")
	f.Fuzz(func(t *testing.T, groups, mounts string) {
		files := memoryLimitFiles(readerOf(map[string]string{"/proc/self/cgroup": groups, "/proc/self/mountinfo": mounts}))
		if len(files) < 3 {
			t.Errorf("the limits of the top groups are missing: %q", files)
		}
	})
}

func TestCPUQuotaIsTheLowestOfTheGroups(t *testing.T) {
	for want, files := range map[float64]map[string]string{
		8: {"/sys/fs/cgroup/cpu.max": "max 100000\n", "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1\n",
			"/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n"},
		1.5:  {"/sys/fs/cgroup/a/b/cpu.max": "400000 100000\n", "/sys/fs/cgroup/a/cpu.max": "150000 100000\n"},
		0.25: {"/sys/fs/cgroup/cpu/c/cpu.cfs_quota_us": "5000\n", "/sys/fs/cgroup/cpu/c/cpu.cfs_period_us": "20000\n"},
	} {
		files["/proc/self/cgroup"] = "2:cpu,cpuacct:/c\n0::/a/b\n"
		if got := withinCPUQuota(8, readerOf(files)); got != want {
			t.Errorf("%v CPUs, want %v", got, want)
		}
	}
}

func TestCapacityFollowsTheCPURequest(t *testing.T) {
	capacity := func(requested float64) float64 {
		c := Config{RequestedCPUs: requested}
		return c.loadConfig(&c).Capacity
	}
	if got := capacity(0.125); got != loadPerProcessor/8 {
		t.Errorf("an eighth of a CPU has the capacity %v", got)
	}
	if got, machine := capacity(10_000), capacity(0); got != machine || got == 0 {
		t.Errorf("a request above the machine's CPUs has the capacity %v, and the machine %v", got, machine)
	}
}

func TestTinyCPURequestMakesNoIdleNodeBusy(t *testing.T) {
	busyFrom := func(requested float64) float64 {
		c := Config{RequestedCPUs: requested}
		c.LoadBalancePercent = 10
		return c.loadConfig(&c).BusyFrom
	}
	if got, want := busyFrom(0.01), busyFrom(1); got != want || got == 0 {
		t.Errorf("balancing begins at %v with a hundredth of a CPU, and at %v with a whole one", got, want)
	}
}
