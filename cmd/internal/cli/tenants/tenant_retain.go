package tenants

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newTenantRetain(a *cli.App) *cobra.Command {
	var keep time.Duration
	c := &cobra.Command{
		Use: "retain NAME --keep TIME", Short: "Set how long a tenant's streams keep their records", Args: cli.ArgsBetween(1, 1),
		Long: "Sets how long a tenant's streams keep their records. Older records are deleted within an\n" +
			"hour, also in existing streams. A stream's own setting (\"stream retain\") takes precedence.",
		PreRunE: func(c *cobra.Command, _ []string) error {
			if !c.Flags().Changed("keep") {
				return cli.Usagef("for example --keep 30d", "--keep is missing")
			}
			return nil
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cl.Admin().SetTenantRetention(c.Context(), args[0], keep); err != nil {
				return fmt.Errorf("tenant %q: %w", args[0], err)
			}
			return a.Result(cli.Object{"keep_ms": keep.Milliseconds()}, "ok\n")
		}),
	}
	c.Flags().DurationVar(&keep, "keep", 0, "how long to keep a record, such as 30d; at least 1m, or 0 for no limit")
	return c
}
