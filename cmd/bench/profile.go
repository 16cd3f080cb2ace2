package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/pprof"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/wait"
)

// profileNodes takes a profile of each node but the node except, and writes it to the file PREFIX-nodeN.pprof unless prefix
// is empty. A profile of the kind cpu covers d, but from 1 to 30 seconds.
func profileNodes(ctx context.Context, nodes *proc.Cluster, kind, prefix string, d time.Duration, except int) error {
	credential, err := nodes.AdminCredential()
	if err != nil {
		return err
	}
	var g errgroup.Group
	for i, addr := range nodes.Endpoints() {
		if i+1 == except {
			continue
		}
		g.Go(func() error {
			cl, err := client.Open(ctx, client.Options{
				Endpoints: []string{addr}, Credential: credential, Timeout: 2 * time.Minute, AttemptTimeout: time.Minute,
				Dial: func(ctx context.Context, _ string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, "tcp", addr)
				},
			})
			if err != nil {
				return err
			}
			defer cl.Close()
			profile, err := cl.Admin().Profile(ctx, kind, min(max(int(d.Seconds()), 1), 30))
			if err != nil {
				return fmt.Errorf("profile node %d: %w", i+1, err)
			}
			if prefix == "" {
				return nil
			}
			return os.WriteFile(fmt.Sprintf("%s-node%d.pprof", prefix, i+1), profile, 0o644)
		})
	}
	return g.Wait()
}

// profileWindow waits for leadIn, and then writes processor profiles of the nodes and of this process that cover d.
func profileWindow(ctx context.Context, nodes *proc.Cluster, prefix string, leadIn, d time.Duration) error {
	if err := (wait.Real{}).Sleep(ctx, leadIn); err != nil {
		return err
	}
	var g errgroup.Group
	g.Go(func() error { return profileNodes(ctx, nodes, "cpu", prefix, d, 0) })
	g.Go(func() error { return profileClient(ctx, prefix, d) })
	return g.Wait()
}

// profileClient writes a processor profile of this process to the file PREFIX-client.pprof.
func profileClient(ctx context.Context, prefix string, d time.Duration) error {
	file, err := os.Create(prefix + "-client.pprof")
	if err != nil {
		return err
	}
	if err = pprof.StartCPUProfile(file); err == nil {
		err = wait.Real{}.Sleep(ctx, d)
		pprof.StopCPUProfile()
	}
	return errors.Join(err, file.Close())
}
