package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
)

// bulkSetting describes a cluster of -bulk.
type bulkSetting struct {
	title           string // empty: it only makes the source, and is not measured
	size            int
	source          *bulkSource
	capped, distant bool
}

// bulkCluster is a running cluster of -bulk.
type bulkCluster struct {
	bulkBuild
	bulkSetting
	home  string // its directory
	nodes *proc.Cluster
}

// onCluster runs some steps on a new cluster, and deletes it.
func (b bulkBuild) onCluster(ctx context.Context, s bulkSetting, steps []bulkStep) (err error) {
	c := &bulkCluster{bulkBuild: b, bulkSetting: s}
	if c.home, err = os.MkdirTemp(b.dir, "vipkv"); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	relay := proctest.StartRelay(ctx, distantRoundTrip/2)
	var relayErr error
	defer func() {
		cancel()
		relay.Wait()
		err = errors.Join(err, relayErr, os.RemoveAll(c.home))
	}()
	o := proc.Options{Binary: b.binary, Dir: c.home, Nodes: s.size, Keyfile: s.source.keyfile}
	if s.capped {
		o.CPU = &c.bulk.cores
	}
	if s.distant {
		o.AdvertisePeer = func(listen string) string {
			address, err := relay.Forward(ctx, listen)
			relayErr = errors.Join(relayErr, err)
			return address
		}
	}
	if c.nodes, err = proc.New(ctx, o); err != nil {
		return err
	}
	for i := 0; i < len(steps) && err == nil; i++ {
		err = steps[i](c, ctx)
	}
	return errors.Join(err, c.nodes.Close())
}

// command runs vipkv as the cluster's administrator, and returns its output.
func (c *bulkCluster) command(ctx context.Context, binary string, args ...string) (string, error) {
	var errs bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, append(args, "--endpoints", strings.Join(c.nodes.Endpoints(), ","), "--credential=@"+c.nodes.AdminFile)...)
	cmd.Stderr, cmd.Env = &errs, []string{"HOME=" + c.home} // without the user's contexts
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("vipkv %s: %w: %s%s", args[0], err, out, &errs)
	}
	return string(out), nil
}

// timed runs a command, and adds its result if the cluster is measured.
func (c *bulkCluster) timed(ctx context.Context, operation, binary string, args ...string) error {
	work := func() error {
		_, err := c.command(ctx, binary, args...)
		return err
	}
	if c.title == "" {
		return work()
	}
	system := clusterOf(c.nodes)
	system.name = c.name
	return c.measure(ctx, system, c.title, operation, work)
}

// digest returns a tenant's digest. That is no measurement, so the nodes are not capped meanwhile.
func (c *bulkCluster) digest(ctx context.Context, name string) (string, error) {
	if err := c.nodes.LimitCPU(0); err != nil {
		return "", err
	}
	out, err := c.command(ctx, c.binary, "tenant", "digest", name)
	digest, _, _ := strings.Cut(out, " ")
	return digest, errors.Join(err, c.nodes.LimitCPU(c.bulk.cores))
}

// checkCopy compares a tenant with the one that was backed up.
func (c *bulkCluster) checkCopy(ctx context.Context, name string) error {
	got, err := c.digest(ctx, name)
	if err == nil && got != c.source.digest {
		return fmt.Errorf("%s, %s: the %s tenant has the digest %s, and its source %s", c.name, c.title, name, got, c.source.digest)
	}
	return err
}
