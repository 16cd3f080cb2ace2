package main

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/cluster"
	"github.com/vipkv/vipkv/cmd/internal/cli/copies"
	"github.com/vipkv/vipkv/cmd/internal/cli/data"
	"github.com/vipkv/vipkv/cmd/internal/cli/demo"
	"github.com/vipkv/vipkv/cmd/internal/cli/monitor"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/cmd/internal/cli/tenants"
	"github.com/vipkv/vipkv/cmd/internal/cli/trial"
)

// run executes one command line and returns the exit code.
func run(ctx context.Context, a *cli.App, args []string) int {
	root := newRoot(a)
	root.SetArgs(args)
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	err := root.ExecuteContext(ctx)
	if a.Queue != nil {
		defer a.Queue.Flush()
	}
	if err == nil {
		return cli.ExitOK
	}
	// After an error in the flags, a.JSON may not have been set yet.
	json := a.JSON || slices.Contains(args[:optionsEnd(args)], "--json")
	return cli.Report(a.Err, a.ExplainTarget(err), json)
}

// optionsEnd returns the index of the argument "--", which ends the flags, or len(args) if there is none.
func optionsEnd(args []string) int {
	if i := slices.Index(args, "--"); i >= 0 {
		return i
	}
	return len(args)
}

func newRoot(a *cli.App) *cobra.Command {
	a.Version = version()
	root := &cobra.Command{
		Use:   "vipkv",
		Short: "A distributed, replicated, encrypted store for the tenants of a messaging cloud",
		Long: "vipkv is a distributed, replicated, encrypted store for the tenants of a messaging\n" +
			"cloud.\n\n" +
			"To try it, run three nodes on this machine:\n\n" +
			"  vipkv demo --nodes 3 --data ./demo\n\n" +
			"To create a cluster with one node, which others can join:\n\n" +
			"  vipkv keyfile create ./keyfile\n" +
			"  vipkv start --data ./node1 --keyfile ./keyfile --init",
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.ArbitraryArgs,
		RunE:          cli.RunGroup,
	}
	root.SetGlobalNormalizationFunc(cli.CurrentFlagName)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return cli.Usagef(c.CommandPath()+" --help lists the flags", "%s", err)
	})
	f := root.PersistentFlags()
	f.StringSliceVarP(&a.Endpoints, "endpoints", "e", nil,
		"address of at least one node, host:port (env VIPKV_ENDPOINTS; default "+cli.DefaultListen+")")
	f.StringVar(&a.Credential, "credential", "",
		"credential of a tenant or administrator, or @FILE that contains it (env VIPKV_CREDENTIAL)")
	f.BoolVar(&a.JSON, "json", false, "print results and errors as JSON")
	f.BoolVar(&a.Trace, "trace", false, "print where the time of each of a tenant's calls went, to standard error")
	f.DurationVar(&a.Timeout, "timeout", 10*time.Second,
		"maximum duration of a call, with its retries")
	f.BoolVar(&a.Plaintext, "plaintext", false,
		"disable TLS, on loopback only; both nodes and clients need this flag (clients: env VIPKV_PLAINTEXT)")
	addCommands(a, root)
	cli.AddContexts(a, root)
	cli.UseInputParsers(root)
	return root
}

// addCommands adds the top-level commands, under the headings of `vipkv --help`.
func addCommands(a *cli.App, root *cobra.Command) {
	section := func(title string, commands []*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}
	section("Get started", append(demo.Commands(a), cli.NewContext(a), monitor.NewConsole(a)))
	section("Read and write data", data.Commands(a))
	section("Manage tenants", tenants.Commands(a))
	section("Back up and restore", copies.Commands(a))
	section("Run a cluster", append(start.Commands(a), cluster.Commands(a)...))
	section("Monitor and troubleshoot", monitor.Commands(a))
	section("Test a cluster", trial.Commands(a))
	root.AddCommand(newVersion(a), cli.NewExitCodes(), start.NewProbeClock())
}
