package tenants

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

func newTenantShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show one tenant, with its quota and history", Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			t, err := cl.Admin().GetTenant(c.Context(), args[0])
			if err != nil {
				return fmt.Errorf("tenant %q: %w", args[0], err)
			}
			if t.Deletion != nil {
				return printTenant(a, t)
			}
			document := cli.TenantJSON(t)
			limits, err := tenantLimits(c.Context(), cl.Admin(), t.Name, document)
			if err != nil && !a.JSON {
				a.Note("vipkv: " + err.Error())
			}
			if a.JSON {
				return a.PrintJSON(document)
			}
			if err := printTenant(a, t); err != nil {
				return err
			}
			return a.Printf("%s", limits)
		}),
	}
}

// tenantLimits adds a tenant's quota and history to its JSON document, and returns them as lines of text. After an
// error, as from an older cluster, both have what was read before it.
func tenantLimits(ctx context.Context, admin *client.Admin, name string, document cli.Object) (text string, err error) {
	use, err := admin.GetQuota(ctx, name)
	if err != nil {
		return "", fmt.Errorf("the quota and the history are not shown: %w", err)
	}
	document["quota"] = quotaJSON(name, use.Quota)["quota"]
	text = "quota: " + quotaText(use.Quota) + "\n"
	history, err := admin.TenantHistory(ctx, name)
	if err != nil {
		return text, fmt.Errorf("the history is not shown: %w", err)
	}
	document["history_ms"] = history.Milliseconds()
	if history == 0 {
		return text + "history: that of the cluster\n", nil
	}
	return text + "history: " + input.FormatDuration(history) + "\n", nil
}
