package machine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/vipkv/vipkv/chaos/netns"
)

// auditStopsMax is how often Audit stops the nodes before it gives up.
const auditStopsMax = 4

// Audit stops all nodes gracefully, compares their replicas, and searches their disks and logs for secret, which must
// not be stored in clear text. Then it starts the nodes again. It returns a summary of the comparison.
//
// A stopping node hands over its leadership, and each new leader appends an entry. So the nodes may end at different
// applied indexes, where they cannot be compared. Audit then stops them again. A difference fails the audit at once.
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
	if err := c.Stop(nodes...); err != nil { // all at once, so that there are few elections in between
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
