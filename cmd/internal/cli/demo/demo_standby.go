package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/contexts"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// demoSite makes a demo one of the two clusters of vipkv demo --standby.
type demoSite struct {
	name string // empty: the demo stands alone
	// credential is that of the tenant, if the tenant exists already or comes from the other site.
	credential string
	ready      chan Ready // capacity 1; takes the place of the demo's announcement
}

func (d Dir) site(name string) Dir { return Dir(filepath.Join(string(d), name)) }

// paired is the file that marks a complete pairing. Later runs leave the roles as the user has changed them.
func (d Dir) paired() string { return filepath.Join(string(d), "paired") }

func (d Dir) hasPlan() bool {
	_, err := os.Stat(d.plan())
	return err == nil
}

// runSites runs two paired demos with d's flags, in the folders east and west of its directory.
func (d *demo) runSites(ctx context.Context, nodes int) error {
	if d.dir.hasPlan() {
		return cli.Usagef("choose another --data", "%s holds a demo without a standby", d.dir)
	}
	absolute, err := filepath.Abs(string(d.dir))
	if err != nil {
		return err
	}
	d.absolute = Dir(absolute)
	if err := os.MkdirAll(string(d.dir.site("west")), 0o700); err != nil {
		return err
	}
	if err := os.Symlink(Dir("..").site("east").keyfile(), d.dir.site("west").keyfile()); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	mark, err := contexts.HoldDemo(string(d.dir))
	if err != nil {
		return err
	}
	defer mark.Close()
	g, groupCtx := errgroup.WithContext(ctx)
	g.Go(func() error {
		saved, err := cli.LoadCredentials(d.dir.site("east").credentials())
		if err != nil {
			return err
		}
		east, err := d.startSite(groupCtx, g, "east", nodes, saved.ByTenant[demoTenant])
		if err != nil {
			return err
		}
		west, err := d.startSite(groupCtx, g, "west", nodes, east.Credential) // only now, so that it draws other ports
		if err != nil {
			return err
		}
		if err := d.pairSites(groupCtx, east, west); err != nil {
			return err
		}
		return d.announceSites(east, west)
	})
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// startSite runs one cluster in g, and returns when it is ready.
func (d *demo) startSite(ctx context.Context, g *errgroup.Group, name string, nodes int, credential string) (Ready, error) {
	site := &demo{a: d.a, dir: d.dir.site(name), plaintext: d.plaintext, restartDelay: d.restartDelay, set: d.set, noContext: d.noContext,
		corsOrigins: d.corsOrigins, site: demoSite{name: name, credential: credential, ready: make(chan Ready, 1)}}
	if err := site.prepare(nodes); err != nil {
		return Ready{}, err
	}
	d.exe = site.exe
	g.Go(func() error { return site.run(ctx) })
	select {
	case ready := <-site.site.ready:
		return ready, nil
	case <-ctx.Done():
		return Ready{}, ctx.Err()
	}
}

// pairSites makes west the standby of the tenant, unless an earlier run has done so.
func (d *demo) pairSites(ctx context.Context, east, west Ready) error {
	if _, err := os.Stat(d.dir.paired()); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, demoReadyTimeout)
	defer cancel()
	both := []sites.Site{{Name: "east"}, {Name: "west"}}
	for i, r := range []Ready{east, west} {
		cl, err := d.a.OpenWith(ctx, r.Endpoints, r.AdminCredential, demoReadyTimeout)
		if err != nil {
			return err
		}
		defer cl.Close()
		both[i].Admin = cl.Admin()
	}
	d.a.ShowProgress("waiting: the first copy")
	if err := sites.Pair(ctx, both[0], both[1]); err != nil {
		return err
	}
	if _, err := both[0].Admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: demoTenant}}); err != nil {
		return err
	}
	if err := sites.Await(ctx, both[0].Admin, []string{demoTenant}, sites.Following); err != nil {
		return err
	}
	return os.WriteFile(d.dir.paired(), nil, 0o600)
}

// announceSites saves a context with the endpoints of both clusters, and prints their addresses.
func (d *demo) announceSites(east, west Ready) error {
	both := Ready{Endpoints: slices.Concat(east.Endpoints, west.Endpoints), Credential: east.Credential}
	d.site.name = "both"
	d.saveContext(&both)
	if d.a.ShowProgress(""); d.a.JSON {
		return d.a.PrintJSON(cli.Object{"endpoints": both.Endpoints, "tenant": demoTenant, "credential": both.Credential,
			"context": both.Context, "east": east, "west": west})
	}
	if err := d.a.Table([][]string{{"SITE", "CLIENTS", "CONSOLE"},
		{"east", strings.Join(east.Endpoints, ","), east.Console}, {"west", strings.Join(west.Endpoints, ","), west.Console}}); err != nil {
		return err
	}
	steps := fmt.Sprintf("The admin credentials are in %s and %s.\n", d.absolute.site("east").AdminCredential(), d.absolute.site("west").AdminCredential())
	if both.Context != "" {
		steps = fmt.Sprintf(`Paste these into another terminal:

  %[1]s kv put hello world --context %[2]s
  %[1]s standby switch %[4]s --to %[3]s
  %[1]s kv get hello --context %[2]s
  %[1]s standby status --on %[3]s
`, commandName(d.exe), both.Context, west.Context, demoTenant)
	}
	return d.a.Printf("\n%s\nFor your own programs:\n\n%s\n\nCtrl-C stops both clusters.\n", steps, d.exportLine(both))
}
