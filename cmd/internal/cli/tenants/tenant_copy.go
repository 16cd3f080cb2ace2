package tenants

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/copies"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

const liveMomentHelp = "a point in time within the tenant's history, or a version (default: now)"

// noteBeforeCreation warns if a tenant is read at a time at which it did not exist. That is no error, because the time
// of its creation is from a node's clock.
func noteBeforeCreation(ctx context.Context, a *cli.App, admin *client.Admin, name string, at uint64) {
	if at == 0 {
		return
	}
	if t, err := admin.GetTenant(ctx, name); err == nil && proto.Timestamp(at).Physical() < t.CreatedMs {
		a.Note(fmt.Sprintf("warning: tenant %s was created at %s, so it has no data at %s",
			name, cli.TimeText(t.CreatedMs), restore.TimeText(at)))
	}
}

const tenantCloneHelp = `Makes a new tenant with a copy of a tenant's data, and prints a credential for it. The source
keeps serving. The clone has new keys, and the roles, quota, placement policy and key service of
the source. It serves nobody until it is complete. If the command is interrupted, run it again.

On a standby, the clone has the writes that have arrived. Use that for a drill: the standby goes on
following, and the primary serves as before.`

func newTenantClone(a *cli.App) *cobra.Command {
	var at cli.ReadTime
	var to restore.Target
	var memory copies.LoadMemory
	var skipBroken bool
	c := &cobra.Command{
		Use: "clone NAME --as NAME", Short: "Copy a tenant as it is, or as it was a short time ago",
		Long: tenantCloneHelp, Args: cli.ArgsBetween(1, 1),
		Example: "  vipkv tenant clone acme --as acme-staging\n  vipkv tenant clone acme --at 2026-12-27T09:30:00Z --as acme-before",
		RunE: func(c *cobra.Command, args []string) error {
			if to.Name == "" {
				return cli.Usagef("usage: "+c.UseLine(), "give the clone's name with --as")
			}
			if err := cmp.Or(copies.CheckNewName(to.Name), memory.Check()); err != nil {
				return err
			}
			return a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
				admin := cl.Admin()
				a.NoteLead(c.Context(), admin, args[0], at)
				moment, err := copies.CloneMoment(c.Context(), a, admin, to.Name, at.Timestamp)
				if err != nil {
					return err
				}
				source, err := restore.FromCluster(c.Context(), admin, args[0], moment)
				if err != nil {
					return cli.LiveError(args[0], err)
				}
				defer source.Close()
				noteBeforeCreation(c.Context(), a, admin, args[0], moment)
				source.SkipBrokenStreams = skipBroken
				return copies.MakeTenant(c.Context(), a, admin, source, to, memory)
			})(c, args)
		},
	}
	c.Flags().StringVar(&to.Name, "as", "", "the name of the new tenant")
	c.Flags().Var(&at, "at", liveMomentHelp)
	memory.Add(c.Flags(), "")
	c.Flags().BoolVar(&to.NoRetention, "no-retention", false, "remove the retention of streams in the clone")
	c.Flags().BoolVar(&skipBroken, "skip-broken-streams", false, copies.SkipBrokenHelp)
	return c
}

const tenantDigestHelp = `Reads a whole tenant as of one time, and prints a SHA-256 of its keys, values, records, members,
versions and expiry times. A restored or cloned tenant has the digest that its source had at that
time, unless a record was redacted, a user was erased or a key has expired since.`

func newTenantDigest(a *cli.App) *cobra.Command {
	var at cli.ReadTime
	var skipBroken bool
	d := restore.NewDigest()
	c := &cobra.Command{
		Use: "digest NAME", Short: "Print a hash of a tenant's data, to compare two tenants",
		Long: tenantDigestHelp, Args: cli.ArgsBetween(1, 1),
		Example: "  vipkv tenant digest acme --at 2026-12-27T09:30:00Z\n  vipkv tenant digest acme-restored",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			a.NoteLead(c.Context(), cl.Admin(), args[0], at)
			source, err := restore.FromCluster(c.Context(), cl.Admin(), args[0], at.Timestamp)
			if err != nil {
				return cli.LiveError(args[0], err)
			}
			defer source.Close()
			noteBeforeCreation(c.Context(), a, cl.Admin(), args[0], at.Timestamp)
			source.SkipBrokenStreams = skipBroken
			stop := copies.ShowFrames(a, source, args[0])
			err = source.Copy(c.Context(), d)
			if stop(); err != nil {
				return cli.LiveError(args[0], err)
			}
			copies.NoteBrokenStreams(a, "the digest", source.BrokenStreams)
			return a.Result(copies.WithBrokenStreams(cli.Object{"name": args[0], "at": source.Origin.At, "digest": d.Sum(),
				"keys": d.Keys, "streams": d.Streams, "records": d.Records, "members": d.Members, "annotations": d.Annotations,
				"bytes": d.Bytes}.WithText("at"),
				source.BrokenStreams),
				"%s  %s at %s: %s\n", d.Sum(), args[0], restore.TimeText(source.Origin.At), copies.CopiedText(d.Counts))
		}),
	}
	c.Flags().Var(&at, "at", liveMomentHelp)
	c.Flags().BoolVar(&d.SkipExpiring, "skip-expiring", false, "leave out the keys that have a time to live")
	c.Flags().BoolVar(&skipBroken, "skip-broken-streams", false, copies.SkipBrokenHelp)
	return c
}
