// Package migrate moves the tenants of a stopped cluster of commit bea3461 into a current cluster.
//
// It copies the stores, gives the copies addresses on loopback, and runs that commit's binary on them. It then reads
// each tenant through the old API, whose messages are a subset of today's, and passes the rows to package load. The old
// API cannot list streams, so their names come from the copied stores. The original directories are only read.
package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Config of a migration.
type Config struct {
	Dirs          []string // the data directories of all old nodes
	Binary        string   // vipkv of commit bea3461
	Keyfile       string   // of the old cluster
	OldCredential string   // the old cluster's admin credential
	WorkDir       string   // gets a temporary directory for the copies; empty: the system's
	// Attributes are those of the old nodes' processes. May be nil.
	Attributes *syscall.SysProcAttr
	Target     *client.Admin
	Progress   func(step string)
	// Done is called for each tenant once it serves in the target.
	Done func(Tenant) error
}

// Tenant is the result for one tenant. The counts are 0 if Before is true.
type Tenant struct {
	Name    string `json:"name"`
	Keys    uint64 `json:"keys"`
	Streams uint64 `json:"streams"`
	Records uint64 `json:"records"`
	Before  bool   `json:"migrated_before"`
}

// Run migrates all tenants. After an interruption, a call with the same directories completes the work.
func Run(ctx context.Context, cfg Config) (err error) {
	work, err := os.MkdirTemp(cfg.WorkDir, "vipkv-migrate-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	cfg.Progress("copying the directories")
	copies, err := copyStores(ctx, cfg.Dirs, work)
	if err != nil {
		return err
	}
	cfg.Progress("starting the old nodes")
	ctx, old, err := startCluster(ctx, cfg, copies)
	if err != nil {
		return err
	}
	defer old.stop()
	defer func() {
		if err != nil && errors.Is(context.Cause(ctx), errNodeEnded) {
			err = context.Cause(ctx)
		}
	}()
	list, err := call(ctx, cfg.OldCredential, vipkvpb.NewAdminClient(old.conn).ListTenants, &vipkvpb.ListTenantsRequest{})
	if err != nil {
		return fmt.Errorf("list the tenants of the old cluster: %w", err)
	}
	for i, t := range list.Tenants {
		cfg.Progress(fmt.Sprintf("tenant %d of %d: %s", i+1, len(list.Tenants), t.Name))
		result, err := migrateTenant(ctx, cfg, old, copies, t)
		if err == nil {
			err = cfg.Done(result)
		}
		if err != nil {
			return fmt.Errorf("tenant %s: %w", t.Name, err)
		}
	}
	return nil
}

func migrateTenant(ctx context.Context, cfg Config, old *cluster, copies *copies, t *vipkvpb.Tenant) (Tenant, error) {
	origin := &vipkvpb.TenantOrigin{Kind: "migration", ClusterId: fmt.Sprintf("%x", copies.clusterID), TenantId: t.Id,
		Tenant: t.Name, Input: copies.state}
	l, err := load.Begin(ctx, cfg.Target, &vipkvpb.BeginRestoreRequest{Name: t.Name, Origin: origin}, load.Settings{})
	if err != nil {
		return Tenant{}, err
	}
	defer l.Close()
	if l.Finished() {
		return Tenant{Name: t.Name, Before: true}, nil
	}
	created, err := call(ctx, cfg.OldCredential, vipkvpb.NewAdminClient(old.conn).CreateCredential,
		&vipkvpb.CreateCredentialRequest{Tenant: t.Name})
	if err != nil {
		return Tenant{}, fmt.Errorf("create a credential in the copy: %w", err)
	}
	if err := old.copyKeys(ctx, created.Credential, l); err != nil {
		return Tenant{}, fmt.Errorf("keys: %w", err)
	}
	names := copies.streamNames(t.Id)
	for _, name := range names {
		if err := old.copyStream(ctx, created.Credential, []byte(name), l); err != nil {
			return Tenant{}, fmt.Errorf("stream %q: %w", name, err)
		}
	}
	c := l.Counts()
	if c.Streams != uint64(len(names)) {
		return Tenant{}, fmt.Errorf("the stores have %d streams, but the old API has %d of them", len(names), c.Streams)
	}
	_, err = l.Finish(ctx)
	return Tenant{Name: t.Name, Keys: c.Keys, Streams: c.Streams, Records: c.Records}, err
}
