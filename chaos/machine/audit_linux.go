package machine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/vipkv/vipkv/chaos/host/netns"
)

// auditStopsMax is how often Audit stops the nodes before it gives up.
const auditStopsMax = 4

// Audit stops all nodes gracefully, compares their replicas, and searches their disks and logs for secret, which must
// not be stored in clear text. Then it starts the nodes again. It returns a summary of the comparison.
//
// Replicas at different applied indexes cannot be compared, and a stopping node's successors would each append an
// entry. So the network is cut while the nodes stop. If too many ranges were still writing at the cut, Audit stops the
// nodes again. A difference fails the audit at once.
func (c *Cluster) Audit(ctx context.Context, secret []byte) (summary string, err error) {
	for range auditStopsMax {
		if summary, err = c.auditOnce(ctx, secret); !errors.Is(err, errTooFewCompared) {
			break
		}
	}
	return summary, err
}

func (c *Cluster) auditOnce(ctx context.Context, secret []byte) (summary string, err error) {
	if err := c.WaitCaughtUp(ctx); err != nil {
		return "", err
	}
	nodes := c.Nodes()
	c.Net.SetAll(netns.Link{Cut: true})
	err = c.Stop(nodes...)
	c.Net.HealAll()
	if err != nil {
		return "", err
	}
	var dirs []string
	for _, n := range nodes {
		dirs = append(dirs, c.DataDir(n))
	}
	if err := c.searchAll(secret); err != nil {
		return "", err
	}
	summary, err = CompareReplicas(dirs)
	if err != nil && !errors.Is(err, errTooFewCompared) {
		return summary, err
	}
	if err := c.restartExited(true); err != nil {
		return summary, err
	}
	return summary, cmp.Or(c.WaitReady(ctx), err)
}

// searchAll searches all disks and logs for secret.
func (c *Cluster) searchAll(secret []byte) error {
	var errs []error
	for _, n := range c.Nodes() {
		onDisk, diskErr := c.machines[n].disk.Search(secret)
		log, logErr := os.ReadFile(c.Log(n))
		errs = append(errs, diskErr, logErr)
		if inLog := bytes.Count(log, secret); onDisk+inLog > 0 {
			errs = append(errs, fmt.Errorf(
				"node %d has the secret %d times on its disk and %d times in its log", n, onDisk, inLog))
		}
	}
	return errors.Join(errs...)
}

// MatchedPackets counts the packets that contained the pattern given to Net.Watch. The result nodes is the count
// between nodes, and clients is the count from or to clients.
func (c *Cluster) MatchedPackets() (nodes, clients uint64) {
	nodes = c.Net.Total(func(from, to netns.Host) bool {
		return from != netns.Clients && to != netns.Clients
	}).Matched
	return nodes, c.Net.Total(nil).Matched - nodes
}
