package tenants

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func newTenantSet(a *cli.App) *cobra.Command {
	var history time.Duration
	c := &cobra.Command{
		Use: "set NAME [--history TIME]", Short: "Change or show how long a tenant's old versions are kept (MVCC retention)", Args: cli.ArgsBetween(1, 1),
		Long: "Sets how long a tenant's old versions are kept, and so how long its watches and consumers can be\n" +
			"stopped. They count as stored data. Without a flag, it shows the current value.",
		RunE: func(c *cobra.Command, args []string) error {
			if history < 0 || history > 7*24*time.Hour {
				return cli.Usagef("", "--history must be between 0 and 7 days")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if c.Flags().Changed("history") {
				err = cl.Admin().SetTenantHistory(c.Context(), args[0], history)
			} else {
				history, err = cl.Admin().TenantHistory(c.Context(), args[0])
			}
			if err != nil {
				return fmt.Errorf("tenant %q: %w", args[0], err)
			}
			text := history.String() + ", or that of the cluster if it is longer"
			if history == 0 {
				text = "that of the cluster"
			}
			return a.Result(cli.Object{"name": args[0], "history_ms": history.Milliseconds()}, "history of %s: %s\n", args[0], text)
		},
	}
	c.Flags().DurationVar(&history, "history", 0, "such as 24h; at most 7 days; 0: the cluster's setting \"history\"")
	return c
}
