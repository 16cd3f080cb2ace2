package size_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"


	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/host/limits"
	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/placement/schedule"
)

const nodes = 3

// limitedCluster has the default settings, and each of its nodes has limited memory.
type limitedCluster struct {
	*proc.Cluster
	t      *testing.T
	ctx    context.Context // ends when a node is killed for its memory
	groups [nodes]*limits.Memory
	peak   chan uint64 // holds the highest memory of a node since the last call of takePeak
	root   *client.Client
	cli    proctest.CLI
}

// startLimited starts the nodes that dir has, or a first one.
func startLimited(t *testing.T, dir string, memory uint64) *limitedCluster {
	c := &limitedCluster{t: t, peak: make(chan uint64, 1)}
	c.peak <- 0
	must(t, limits.Sweep())
	for i := range c.groups {
		c.groups[i] = sure(limits.NewMemory(fmt.Sprint("node", i+1), memory))(t)
		t.Cleanup(func() { must(t, c.groups[i].Close()) })
	}
	c.watchMemory()
	evict(t, dir) // pages that an earlier run has cached would not count against the limits
	open, kept := proc.Reopen, len(sure(filepath.Glob(filepath.Join(dir, "node?")))(t))
	if kept == 0 {
		open = proc.New
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(proc.Logs(dir))
		}
	})
	c.Cluster = sure(open(c.ctx, proc.Options{Binary: *binary, Dir: dir, Nodes: max(1, kept),
		Wrapper: func(n int) []string { return c.groups[n-1].Wrapper() }}))(t)
	t.Cleanup(func() { must(t, c.Close()) })
	if limit := sure(measure.Metric(c.ctx, "go_gc_gomemlimit_bytes", c.HTTP(1)))(t); limit >= float64(memory) {
		t.Fatalf("the node has not found its limit: it lets its heap grow to %.0f bytes", limit)
	}
	return c
}

// watchMemory samples the nodes' memory until the test ends. A kill fails the test.
func (c *limitedCluster) watchMemory() {
	ctx, cancel := context.WithCancel(c.t.Context())
	ended := make(chan struct{})
	c.ctx = ctx
	c.t.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		defer cancel()
		for ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
			for i, g := range c.groups {
				bytes, bytesErr := g.AnonymousBytes()
				kills, err := g.Kills()
				if err = errors.Join(err, bytesErr); err != nil || kills > 0 {
					c.t.Errorf("node %d was killed %d times for its memory; error: %v", i+1, kills, err)
					return
				}
				c.peak <- max(<-c.peak, bytes)
			}
		}
	}()
}

func (c *limitedCluster) takePeak() uint64 {
	defer func() { c.peak <- 0 }()
	return <-c.peak
}

// connect makes clients that know all present nodes. An attempt of 0 is the SDK's default AttemptTimeout.
func (c *limitedCluster) connect(chats []*chat, attempt time.Duration) {
	o := c.ClientOptions()
	o.Credential, o.AttemptTimeout = sure(c.AdminCredential())(c.t), attempt
	root := sure(client.Open(c.ctx, o))(c.t)
	c.t.Cleanup(func() { must(c.t, root.Close()) })
	c.root, c.cli = root, proctest.CLI{T: c.t, Binary: *binary, Endpoints: o.Endpoints, Credential: o.Credential, Timeout: patience}
	for _, chat := range chats {
		chat.Client = tenantClient(c.t, root, chat.tenant)
	}
}

// awaitReplicas waits until each range has three voters, and none on the store lost. Each minute it logs what is missing.
func (c *limitedCluster) awaitReplicas(lost int) {
	must(c.t, observe.WaitFor(c.ctx, patience, "copy the ranges", func() (string, error) {
		if err := c.WaitReplaced(c.ctx, lost, time.Minute); err != nil {
			c.t.Log("still waiting: ", err)
			return err.Error(), nil
		}
		return "", nil
	}))
}

// spaceFor returns the space that a run needs on a disk of the given size, if each node stores data bytes.
func spaceFor(data, disk int64) int64 {
	const logs = 512 << 20 // and a node's ballast
	stores, tenant := nodes*(data+logs), data/tenants
	// A node gets replicas only while a tenth of its disk is free. One backup exists then.
	repair := stores + tenant + disk/10
	// Writes need only the default reserve. Each node gets the restored tenant, and up to two backups exist.
	return max(repair, stores+(nodes+2)*tenant+min(disk/20, 8<<30))
}

func TestSpaceLetsTheLastReplicaBePlaced(t *testing.T) {
	const data = 10 << 30
	for _, disk := range []int64{64 << 30, 256 << 30, 4 << 40} {
		if free := spaceFor(data, disk) - nodes*data; free < disk/100*int64(schedule.DefaultConfig().LowSpacePercent) {
			t.Errorf("only %d of %d bytes stay free", free, disk)
		}
	}
}

// needSpace fails unless dir can grow to the result of spaceFor.
func needSpace(t *testing.T, dir string, data int64) {
	var disk unix.Statfs_t
	must(t, unix.Statfs(dir, &disk))
	bytes := spaceFor(data, int64(disk.Blocks)*disk.Bsize)
	eachFile(t, dir, func(_ string, size int64) { bytes -= size })
	if free := int64(disk.Bavail) * disk.Bsize; free < bytes {
		t.Fatalf("%s has %d MiB free, and needs %d: choose another disk with KEEP=DIR, or lower -node-mib", dir, free>>20, bytes>>20)
	}
}
