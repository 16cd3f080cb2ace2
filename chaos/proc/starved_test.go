package proc_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
)

// The leader of the system range runs for 20 ms of each 200, which is enough for all its heartbeats.
func TestStarvedNodeLosesItsLeaders(t *testing.T) {
	binary := proctest.Build(t)
	c := proctest.NewCluster(t, proc.Options{Binary: binary, Dir: t.TempDir(), Nodes: 3})
	ranges, err := c.WaitLeaders(t.Context())
	must(t, err)
	starved := int(ranges[0].LeaderStore)
	ctx, cancel := context.WithCancel(t.Context())
	var g errgroup.Group
	g.Go(func() (err error) {
		for err == nil && ctx.Err() == nil {
			err = c.Pause(starved)
			time.Sleep(180 * time.Millisecond)
			err = errors.Join(err, c.Resume(starved))
			time.Sleep(20 * time.Millisecond)
		}
		return err
	})
	defer func() { cancel(); must(t, g.Wait()) }()

	admin := proctest.CLI{T: t, Binary: binary, Endpoints: c.Endpoints()}
	admin.Credential, err = c.AdminCredential()
	must(t, err)
	began := time.Now()
	must(t, observe.WaitFor(ctx, 2*time.Minute, "move the leaders", func() (string, error) {
		ranges, err := c.WaitLeaders(ctx)
		_, status, _ := admin.Run("status")
		if ranges.Leaders()[starved] > 0 || !strings.Contains(status, fmt.Sprintf("node %d (%s) is slow", starved, c.Peer(starved))) {
			return "status says: " + status, err
		}
		return "", err
	}))
	t.Logf("node %d leads nothing after %v", starved, time.Since(began).Round(time.Second))
}
