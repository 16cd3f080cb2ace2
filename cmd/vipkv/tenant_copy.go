package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const liveMomentHelp = "a point in time within the tenant's history, or a version (default: now)"

// liveError explains why a tenant of the running cluster could not be read.
func liveError(name string, err error) error {
	if old, ok := errors.AsType[*rpcerr.BelowSafePointError](err); ok {
		code, _ := explain(err)
		return failf(code, "vipkv restore reaches earlier times from a backup", "tenant %q: %s lies before its history, "+
			"which begins at %s", name, restore.TimeText(old.At), restore.TimeText(old.SafePoint))
	}
	if _, broken := errors.AsType[*restore.BrokenStreamError](err); broken {
		return failf(exitCorrupt, "--skip-broken-streams leaves it out", "tenant %q: %w", name, err)
	}
	return fmt.Errorf("tenant %q: %w", name, err)
}

// noteBeforeCreation warns if a tenant is read at a time at which it did not exist. That is no error, because the time
// of its creation is from a node's clock.
func (a *app) noteBeforeCreation(ctx context.Context, admin *client.Admin, name string, at uint64) {
	if at == 0 {
		return
	}
	if t, err := admin.GetTenant(ctx, name); err == nil && proto.Timestamp(at).Physical() < t.CreatedMs {
		a.note(fmt.Sprintf("warning: tenant %s was created at %s, so it has no data at %s",
			name, timeText(t.CreatedMs), restore.TimeText(at)))
	}
}

const tenantCloneHelp = `Makes a new tenant with a copy of a tenant's data, and prints a credential for it. The source
keeps serving. The clone has new keys, and the roles, quota, placement policy and key service of
the source. It serves nobody until it is complete. If the command is interrupted, run it again.

On a standby, the clone has the writes that have arrived. Use that for a drill: the standby goes on
following, and the primary serves as before.`

func newTenantClone(a *app) *cobra.Command {
	var at readTime
	var to restore.Target
	var memory loadMemory
	var skipBroken bool
	c := &cobra.Command{
		Use: "clone NAME --as NAME", Short: "Copy a tenant as it is, or as it was a short time ago",
		Long: tenantCloneHelp, Args: argsBetween(1, 1),
		Example: "  vipkv tenant clone acme --as acme-staging\n  vipkv tenant clone acme --at 2026-12-27T09:30:00Z --as acme-before",
		RunE: func(c *cobra.Command, args []string) error {
			if to.Name == "" {
				return usagef("usage: "+c.UseLine(), "give the clone's name with --as")
			}
			if err := cmp.Or(checkNewName(to.Name), memory.check()); err != nil {
				return err
			}
			return a.withClient(func(c *cobra.Command, cl *client.Client, args []string) error {
				admin := cl.Admin()
				a.noteLead(c.Context(), admin, args[0], at)
				moment, err := a.cloneMoment(c.Context(), admin, to.Name, at.timestamp)
				if err != nil {
					return err
				}
				source, err := restore.FromCluster(c.Context(), admin, args[0], moment)
				if err != nil {
					return liveError(args[0], err)
				}
				defer source.Close()
				a.noteBeforeCreation(c.Context(), admin, args[0], moment)
				source.SkipBrokenStreams = skipBroken
				return a.makeTenant(c.Context(), admin, source, to, memory)
			})(c, args)
		},
	}
	c.Flags().StringVar(&to.Name, "as", "", "the name of the new tenant")
	c.Flags().Var(&at, "at", liveMomentHelp)
	memory.add(c.Flags(), "")
	c.Flags().BoolVar(&to.NoRetention, "no-retention", false, "remove the retention of streams in the clone")
	c.Flags().BoolVar(&skipBroken, "skip-broken-streams", false, skipBrokenHelp)
	return c
}

const tenantDigestHelp = `Reads a whole tenant as of one time, and prints a SHA-256 of its keys, values, records, members,
versions and expiry times. A restored or cloned tenant has the digest that its source had at that
time, unless a record was redacted, a user was erased or a key has expired since.`

func newTenantDigest(a *app) *cobra.Command {
	var at readTime
	var skipBroken bool
	d := restore.NewDigest()
	c := &cobra.Command{
		Use: "digest NAME", Short: "Print a hash of a tenant's data, to compare two tenants",
		Long: tenantDigestHelp, Args: argsBetween(1, 1),
		Example: "  vipkv tenant digest acme --at 2026-12-27T09:30:00Z\n  vipkv tenant digest acme-restored",
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			a.noteLead(c.Context(), cl.Admin(), args[0], at)
			source, err := restore.FromCluster(c.Context(), cl.Admin(), args[0], at.timestamp)
			if err != nil {
				return liveError(args[0], err)
			}
			defer source.Close()
			a.noteBeforeCreation(c.Context(), cl.Admin(), args[0], at.timestamp)
			source.SkipBrokenStreams = skipBroken
			stop := a.showFrames(source, args[0])
			err = source.Copy(c.Context(), d)
			if stop(); err != nil {
				return liveError(args[0], err)
			}
			a.noteBrokenStreams("the digest", source.BrokenStreams)
			return a.result(withBrokenStreams(object{"name": args[0], "at": source.Origin.At, "digest": d.Sum(),
				"keys": d.Keys, "streams": d.Streams, "records": d.Records, "members": d.Members, "annotations": d.Annotations,
				"bytes": d.Bytes}.withText("at"),
				source.BrokenStreams),
				"%s  %s at %s: %s\n", d.Sum(), args[0], restore.TimeText(source.Origin.At), copiedText(d.Counts))
		}),
	}
	c.Flags().Var(&at, "at", liveMomentHelp)
	c.Flags().BoolVar(&d.SkipExpiring, "skip-expiring", false, "leave out the keys that have a time to live")
	c.Flags().BoolVar(&skipBroken, "skip-broken-streams", false, skipBrokenHelp)
	return c
}
