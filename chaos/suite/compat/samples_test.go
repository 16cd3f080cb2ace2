package compat_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/suite/compat"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	year     = 365 * 24 * time.Hour
	patience = 5 * time.Minute // of virtual time
)

// Every sample opens, and has all that was written to it. The nodes run on real files, but in virtual time and on a
// network in memory. So the result depends neither on today's date nor on whether the sample's ports are free.
func TestSamplesOpenWhole(t *testing.T) {
	archives, err := filepath.Glob("testdata/format-*.tar.gz")
	must(t, err)
	if !slices.Contains(archives, "testdata/format-1.tar.gz") {
		t.Fatalf("the sample of the first release is not among %v", archives)
	}
	for _, archive := range archives {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			// Two collections empty every sync.Pool. What an earlier bubble has put there cannot be used in this one.
			runtime.GC()
			runtime.GC()
			synctest.Test(t, func(t *testing.T) { openSample(t, archive) })
		})
	}
}

func openSample(t *testing.T, archive string) {
	c := unpack(t, archive)
	c.checkRecords(t, c.dir)

	// A minute after the stop, old versions, request ids and client ids are still known.
	time.Sleep(time.Until(c.Stopped.Add(time.Minute)))
	c.run(t, func(admin *client.Admin) {
		c.checkRegistry(t, admin)
		c.checkSettings(t, admin)
		if c.Format >= version.Corrections {
			checkLead(t, admin)
		}
		if c.Guaranteed {
			checkGuarantees(t, admin, c.Stopped.UnixMilli())
		}
		if c.Watched != nil {
			checkPast(t, c.reader(t, c.Tenants[0]).c, c.Watched)
		}
		checkRetried(t, c.reader(t, c.Tenants[0]).c, c.Retried)
		if c.Format >= version.Restores {
			checkLoaded(t, admin, c.client)
		}
		if c.Consumers != "" {
			checkConsumers(t, c.client.WithCredential(c.Consumers))
		}
		if c.Rooms != nil {
			checkMembers(t, c.client.WithCredential(c.Rooms.Credential), c.Rooms)
		}
		if c.Format >= version.Users {
			checkTickets(t, c.client.WithCredential(c.Rooms.Credential))
		}
		if c.Format >= version.Annotations {
			checkAnnotations(t, c.client.WithCredential(c.Rooms.Credential))
		}
		if c.Format >= version.Threads {
			checkThreads(t, c.client.WithCredential(c.Rooms.Credential))
		}
		if c.Format >= version.Push {
			checkImported(t, c.client.WithCredential(c.Rooms.Credential))
			checkSystemRange(t, admin)
		}
		if c.Format >= version.Corrections {
			checkReplayed(t, c.client.WithCredential(c.Rooms.Credential))
		}
		if c.Format >= version.Succession {
			checkAncestor(t, admin)
		}
		if c.Format >= version.Users {
			checkCatalogue(t, c.client, c.Rooms.Credential)
		}
		if c.Format >= version.Lifecycle {
			checkLineage(t, admin, c.client)
		}
		if c.Format >= version.Backups {
			checkBackupJob(t, admin)
		}
		if c.Format >= version.Lifecycle {
			checkFailedBackup(t, admin, c.Tenants[0].Name)
		}
		if c.Format >= version.Resumption {
			checkUnfinishedBackup(t, admin, c.Tenants[0].Name)
		}
		if c.Metered {
			checkQuotas(t, admin)
		}
		if c.Format >= version.Checks {
			checkEvents(t, admin, c.Events)
			checkReplicas(t, admin)
		}
		for n := range c.Nodes {
			c.leadAll(t, admin, uint64(n+1))
			for _, tenant := range c.Tenants {
				r := c.reader(t, tenant)
				r.checkKeys()
				r.checkVersions()
				r.checkRole()
				r.checkStreams()
				r.checkPast(admin)
			}
		}
		for _, tenant := range c.Tenants {
			c.reader(t, tenant).checkRetries()
		}
		time.Sleep(5 * time.Second) // the new placement driver reports what the cluster survives
		checkMetrics(t, c.Metrics, c.scrape(t))
		if c.Format >= version.Custody {
			checkRotatedKeys(t, admin)
		}
		finishUpgrade(t, admin)
		for _, tenant := range c.Tenants {
			c.reader(t, tenant).checkVersions()
			filler(c.reader(t, tenant)).fill("this build")
		}
	})

	// Hours later, only what asks for more than the defaults is still known: remembered ids, and a tenant's history.
	if c.Format >= version.Conversations {
		time.Sleep(12 * time.Hour)
		c.run(t, func(admin *client.Admin) {
			for _, tenant := range c.Tenants {
				c.reader(t, tenant).checkRemembered()
				c.reader(t, tenant).checkPast(admin)
			}
		})
	}

	// Ten years later, the certificates for clients and most keys with a time to live have expired.
	time.Sleep(10 * year)
	c.tunables.RequestsMax = 2
	c.run(t, func(*client.Admin) {
		for _, tenant := range c.Tenants {
			r := c.reader(t, tenant)
			r.checkKeys()
			r.checkStreams()
		}
		c.checkMetricOfRefusals(t)
	})
}

// cluster is an unpacked sample.
type cluster struct {
	contents
	dir      string
	host     *bubble.Host   // of all nodes and clients
	client   *client.Client // with the admin credential; set by run
	tunables node.Tunables
}

func unpack(t *testing.T, archive string) *cluster {
	c := &cluster{dir: t.TempDir(), host: bubble.NewNetwork(1).AddHost("127.0.0.1"), tunables: node.DefaultTunables()}
	must(t, compat.Unpack(archive, c.dir))
	text, err := os.ReadFile(filepath.Join(c.dir, contentsFile))
	must(t, err)
	must(t, json.Unmarshal(text, &c.contents))
	return c
}

// run starts the nodes, calls check when the cluster is healthy, and stops them.
func (c *cluster) run(t *testing.T, check func(*client.Admin)) {
	ctx, stop := context.WithCancel(t.Context())
	nodes, ctx := errgroup.WithContext(ctx)
	defer func() {
		stop()
		if err := nodes.Wait(); err != nil {
			t.Error(err)
		}
	}()
	o := client.Options{Credential: c.Admin, Dial: c.host.Dial, Timeout: time.Minute}
	for _, n := range c.Nodes {
		cfg := node.Config{DataDir: filepath.Join(c.dir, n.Dir), Keyfile: filepath.Join(c.dir, "keyfile"),
			Listen: n.Client, ListenPeer: n.Peer, ListenHTTP: n.HTTP, Net: c.host, Tunables: c.tunables,
			Locality: n.Locality,
			Logger:   slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))}
		nodes.Go(func() error { return node.Run(ctx, cfg) })
		o.Endpoints = append(o.Endpoints, n.Client)
	}
	var err error
	c.client, err = client.Open(ctx, o)
	must(t, err)
	defer c.client.Close()
	if c.DeadNode != 0 {
		removeDeadNode(t, c.client.Admin(), c.DeadNode)
		c.DeadNode = 0
	}
	must(t, observe.WaitFor(ctx, patience, "wait for a healthy cluster", func() (string, error) {
		s, err := c.client.Admin().Status(ctx)
		if err != nil {
			return err.Error(), nil
		}
		return observe.UnhealthyReason(s, len(c.Nodes)), nil
	}))
	check(c.client.Admin())
}

func (c *cluster) reader(t *testing.T, of *tenant) reader {
	return reader{tenant: of, t: t, c: c.client.WithCredential(of.Credential)}
}

// checkRegistry checks the ranges, the tenants, their policies and their credentials. It resumes the suspended tenants.
func (c *cluster) checkRegistry(t *testing.T, admin *client.Admin) {
	ranges, err := observe.List(t.Context(), admin)
	must(t, err)
	if found := ranges.StartingAt(c.Ranges); len(found) != len(c.Ranges) {
		t.Errorf("%d of %d ranges exist", len(found), len(c.Ranges))
	}
	if slices.ContainsFunc(ranges, func(r *vipkvpb.RangeInfo) bool { return r.Id == c.Absorbed }) {
		t.Errorf("range %d has merged, and is back", c.Absorbed)
	}
	tenants, err := admin.ListTenants(t.Context())
	must(t, err)
	tenants = slices.DeleteFunc(tenants, func(t *vipkvpb.Tenant) bool { return t.Name == "abandoned" }) // see addAncestor
	tenants = slices.DeleteFunc(tenants, func(t *vipkvpb.Tenant) bool {                                 // see checkLoaded and checkMembers
		return t.Origin != nil || c.Rooms != nil && t.Name == roomsTenant
	})
	if len(tenants) != len(c.Tenants) {
		t.Errorf("the tenants are %v", tenants)
	}
	for _, tenant := range c.Tenants {
		checkRefused(t, c.client.WithCredential(tenant.Revoked))
		if tenant.Placed {
			checkPolicy(t, admin, tenant.Name)
		}
		if tenant.Suspended {
			checkRefused(t, c.client.WithCredential(tenant.Credential))
			_, err := admin.ResumeTenant(t.Context(), tenant.Name)
			must(t, err)
			time.Sleep(6 * time.Second) // until all nodes know
		}
	}
}

func (c *cluster) checkSettings(t *testing.T, admin *client.Admin) {
	list, err := admin.ListSettings(t.Context())
	must(t, err)
	if changed := changedSettings(list); !maps.Equal(changed, c.Settings) {
		t.Errorf("the cluster's settings are %v, want %v", changed, c.Settings)
	}
}

func changedSettings(list *vipkvpb.Settings) map[string]string {
	changed := map[string]string{}
	for _, s := range list.Settings {
		if s.Changed {
			changed[s.Name] = s.Value
		}
	}
	return changed
}

// leadAll makes one node the leader of all ranges, so that reads come from its directory.
func (c *cluster) leadAll(t *testing.T, admin *client.Admin, leader uint64) {
	ctx := t.Context()
	must(t, admin.UndrainNode(ctx, leader))
	for n := uint64(1); n <= uint64(len(c.Nodes)); n++ {
		if n != leader {
			must(t, admin.DrainNode(ctx, n, 0))
		}
	}
	must(t, observe.WaitFor(ctx, patience, "move the leaders", func() (string, error) {
		ranges, err := observe.List(ctx, admin)
		if slices.ContainsFunc(ranges, func(r *vipkvpb.RangeInfo) bool { return r.LeaderStore != leader }) {
			return "other nodes lead ranges", nil
		}
		return "", err
	}))
}

// finishUpgrade raises the cluster to the newest version, unless the sample has it already.
func finishUpgrade(t *testing.T, admin *client.Admin) {
	_, err := admin.FinishUpgrade(t.Context(), 0)
	must(t, err)
	must(t, observe.WaitFor(t.Context(), patience, "finish the upgrade", func() (string, error) {
		u, err := admin.UpgradeStatus(t.Context())
		if u.GetStep() != vipkvpb.UpgradeStep_UPGRADE_STEP_NONE || u.GetVersion() != uint32(version.Newest) {
			return u.String(), err
		}
		return "", err
	}))
}
