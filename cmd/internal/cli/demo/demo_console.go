package demo

import (
	"context"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/console"
)

// startConsole serves the demo's console, with the data of its tenant, until ctx ends, and returns its link.
func (d *demo) startConsole(ctx context.Context, endpoints []string, admin, tenant string) (string, error) {
	cl, err := d.a.OpenWith(ctx, endpoints, admin, d.a.Timeout)
	if err != nil {
		return "", err
	}
	server, err := console.New(console.Config{Client: cl, Data: cl.WithCredential(tenant), StartNode: func(node uint64) (remedy, command string) {
		if remedy = "If it was stopped by `vipkv demo stop`, start it again."; d.restartDelay > 0 {
			remedy = "The demo restarts a node that has ended. " + remedy
		} else {
			remedy += " Otherwise start the demo again."
		}
		return remedy, cli.DemoStartCommand(string(d.absolute), node)
	}})
	if err != nil {
		return "", errors.Join(fmt.Errorf("start the console: %w", err), cl.Close())
	}
	go func() {
		defer cl.Close()
		if err := server.Run(ctx); err != nil {
			d.logf("continuing without a console: %v\n", err)
		}
	}()
	return server.URL(), nil
}
