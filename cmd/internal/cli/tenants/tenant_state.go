package tenants

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// tenantChange is a method of client.Admin that changes the state of a tenant.
type tenantChange func(*client.Admin, context.Context, string) (*vipkvpb.Tenant, error)

const tenantSuspendHelp = `Refuses all calls of a tenant until you run vipkv tenant resume. Data and credentials are not
changed.

When the command succeeds, no write of the tenant can take effect any more: a backup that starts
afterwards has every acknowledged write. Reads end within 5 seconds, or within 30 seconds on a
node that is cut off from the others.

If one of the tenant's ranges is unavailable, the command fails and the tenant stays suspended.
Run it again before you rely on a backup.`

// stateTimeout bounds the look at a tenant whose suspension has failed.
const stateTimeout = 3 * time.Second

func newTenantSuspend(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "suspend NAME", Short: "Refuse all calls of a tenant until it is resumed",
		Long: tenantSuspendHelp, Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			t, err := cl.Admin().SuspendTenant(c.Context(), args[0])
			if err != nil {
				return suspendError(c.Context(), cl.Admin(), args[0], err)
			}
			if !t.Fenced {
				a.Note("warning: until vipkv upgrade finish, nodes may accept writes for another 30 seconds; wait before a last backup")
			}
			return printTenant(a, t)
		}),
	}
}

// suspendError says in which state a failed suspension has left a tenant.
func suspendError(ctx context.Context, admin *client.Admin, name string, err error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stateTimeout)
	defer cancel()
	code, _ := cli.Explain(err)
	t, getErr := admin.GetTenant(ctx, name)
	switch {
	case t.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED:
		return cli.Failf(code, "the tenant stays suspended; run this command again before you rely on a backup, or vipkv tenant resume",
			"tenant %q: %w", name, err)
	case getErr != nil && ctx.Err() != nil:
		return cli.Failf(code, "the tenant may be suspended; run this command again", "tenant %q: %w", name, err)
	}
	return fmt.Errorf("tenant %q: %w", name, err)
}

func newTenantResume(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "resume NAME", Short: "Serve a suspended tenant again", Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			return changeTenant(c.Context(), a, args[0], (*client.Admin).ResumeTenant)
		},
	}
}

const tenantDeleteHelp = `Deletes a tenant and all of its data permanently. This cannot be
undone.

The tenant's encryption keys are deleted first. Nodes refuse the tenant's calls within 5 seconds,
or within 30 seconds if they are cut off from the others. Until then, its data can still be read.
After two minutes the cluster begins to delete the stored data, slowly enough not to disturb
other tenants. vipkv tenant show NAME shows the progress. When the tenant no longer exists, its
name can be used again.

The command asks you to type the tenant's name. In scripts, use --yes instead.`

func newTenantDelete(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a tenant and all of its data permanently",
		Long: tenantDeleteHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if !yes {
				if err := confirmDeletion(c.Context(), a, args[0]); err != nil {
					return err
				}
			}
			return changeTenant(c.Context(), a, args[0], (*client.Admin).DeleteTenant)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "delete without confirmation")
	return c
}

// confirmDeletion asks the user to type the tenant's name on standard input.
func confirmDeletion(ctx context.Context, a *cli.App, name string) error {
	question := fmt.Sprintf("This deletes tenant %s and all of its data permanently.\nType its name to confirm: ", name)
	if answer := a.Ask(ctx, question); answer == "" || answer != name {
		return cli.Usagef("type the name exactly, or give --yes",
			"tenant %s was not deleted: its name was not confirmed", name)
	}
	return nil
}

func changeTenant(ctx context.Context, a *cli.App, name string, change tenantChange) error {
	cl, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	t, err := change(cl.Admin(), ctx, name)
	if err != nil {
		return fmt.Errorf("tenant %q: %w", name, err)
	}
	return printTenant(a, t)
}

// printTenant prints one tenant and the progress of its deletion.
func printTenant(a *cli.App, t *vipkvpb.Tenant) error {
	if a.JSON {
		return a.PrintJSON(cli.TenantJSON(t))
	}
	if err := printTenants(a, []*vipkvpb.Tenant{t}); err != nil {
		return err
	}
	if keep := time.Duration(t.KeepMs) * time.Millisecond; keep != 0 {
		if err := a.Printf("streams keep their records for %s by default\n", input.DurationFlag(&keep)); err != nil {
			return err
		}
	}
	for _, s := range tenant.Predecessors(t.Id, t.Successions) {
		if err := a.Printf("predecessor: tenant id %d, replaced at %s\n", s.PredecessorId, restore.TimeText(s.At)); err != nil {
			return err
		}
	}
	if t.Deletion == nil {
		if t.StoredBytes == nil {
			return nil
		}
		return a.Printf("stored: %s\n", cli.Size(*t.StoredBytes))
	}
	keys := "its keys are being destroyed"
	if t.Deletion.KeysDestroyed {
		keys = "its keys are destroyed"
	}
	return a.Printf("%s; %s deleted, ranges that may still hold data: %d\n", keys,
		cli.Size(t.Deletion.BytesDeleted), t.Deletion.RangesLeft)
}
