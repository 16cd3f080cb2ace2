package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/vipkv/vipkv/chaos/observe"
)

// Reopen starts the stopped cluster whose files are in Options.Dir, and waits until it is healthy. The nodes get new
// addresses on loopback, so that several copies of one directory can run at once, as separate clusters. The original must
// not be running. If Reopen fails, it closes the cluster itself.
func Reopen(ctx context.Context, o Options) (c *Cluster, err error) {
	o.Nodes = cmp.Or(o.Nodes, 3)
	c = &Cluster{opts: o}
	c.View = observe.New(c, o.Dir, waitTimeout)
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	addrs, err := FreeAddresses(3 * o.Nodes)
	if err != nil {
		return c, err
	}
	clients, peers, https := addrs[:o.Nodes], addrs[o.Nodes:2*o.Nodes], addrs[2*o.Nodes:]
	for i := range o.Nodes {
		site := Site{Data: filepath.Join(o.Dir, fmt.Sprintf("node%d", i+1))}
		c.nodes = append(c.nodes, &node{client: clients[i], peer: peers[i], http: https[i], site: site})
		var join []string // node 1 has --init, and learns the new addresses from the nodes that call it
		if i > 0 {
			join = []string{"--join", strings.Join(peers[:i], ",")}
		}
		if err := c.Launch(i+1, join...); err != nil {
			return c, err
		}
	}
	// The cluster's status may still be that from before the stop, so each node is asked first.
	for i, addr := range https {
		err := observe.WaitFor(ctx, waitTimeout, fmt.Sprintf("wait for node %d to be ready", i+1), func() (string, error) {
			if !c.Running(i + 1) {
				return "", fmt.Errorf("the node has ended\n%s", Logs(o.Dir))
			}
			reason, err := NotReadyReason(ctx, http.DefaultTransport, addr)
			if err != nil {
				return err.Error(), nil
			}
			return reason, nil
		})
		if err != nil {
			return c, err
		}
	}
	return c, c.WaitHealthy(ctx, o.Nodes)
}
