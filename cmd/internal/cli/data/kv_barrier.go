package data

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

func newBarrier(a *cli.App) *cobra.Command {
	return cli.NewGroup("barrier", "Keep past versions readable, with a protected timestamp",
		newBarrierSet(a), newBarrierRelease(a), newBarrierList(a))
}

func newBarrierSet(a *cli.App) *cobra.Command {
	var at uint64
	var ttl time.Duration
	c := &cobra.Command{
		Use: "set OWNER", Short: "Set or renew a barrier", Args: cli.ArgsBetween(1, 1),
		Long: "Sets a barrier, which keeps garbage collection from removing the versions that a read\n" +
			"at a timestamp needs. The command prints that timestamp. OWNER is a name of your choice.\n" +
			"To renew the barrier, repeat the command and give the timestamp with --at.",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) (err error) {
			if at == 0 {
				if at, err = cl.Begin(c.Context()); err != nil {
					return err
				}
			}
			if err := cl.SetBarrier(c.Context(), args[0], at, ttl); err != nil {
				return err
			}
			return a.Result(cli.Object{"owner": args[0], "at": at}.WithText("at"), "%d\n", at)
		}),
	}
	c.Flags().Var(input.TimestampFlag(&at), "at", "timestamp or time that stays readable (default: now)")
	c.Flags().DurationVar(&ttl, "ttl", time.Hour, "time after which the barrier expires")
	return c
}

func newBarrierRelease(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "release OWNER TIMESTAMP", Short: "Remove a barrier", Args: cli.ArgsBetween(2, 2),
		RunE: func(c *cobra.Command, args []string) error {
			at, err := input.ParseTimestamp(args[1])
			if err != nil {
				return cli.Usagef("vipkv kv barrier list shows the timestamps", "%w", err)
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.ReleaseBarrier(c.Context(), args[0], at); err != nil {
				return err
			}
			return a.Result(cli.Object{"owner": args[0], "at": at}.WithText("at"), "ok\n")
		},
	}
}

func newBarrierList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "Show the safe point and the barriers", Args: cli.ArgsBetween(0, 0),
		Long: "Shows the tenant's barriers and its safe point. Reads at timestamps before the safe\n" +
			"point may be refused, because old versions may have been garbage collected.",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			list, safe, err := cl.Barriers(c.Context())
			if err != nil {
				return err
			}
			rows, objects := [][]string{{"OWNER", "TIMESTAMP", "EXPIRES"}}, []cli.Object{}
			for _, b := range list {
				objects = append(objects, cli.Object{"owner": b.Owner, "at": b.At}.WithText("at").Expires(b.Expires))
				rows = append(rows, []string{
					cli.Quote([]byte(b.Owner)), cli.U64(b.At), b.Expires.UTC().Format(time.RFC3339)})
			}
			if a.JSON {
				return a.PrintJSON(cli.Object{"safe_point": safe, "barriers": objects}.WithText("safe_point"))
			}
			return errors.Join(a.Printf("safe point %d\n", safe), a.Table(rows))
		}),
	}
}
