package main

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node/logqueue"
	"github.com/vipkv/vipkv/proto/input"
)

// The default addresses of a node.
const (
	defaultListen     = "127.0.0.1:7400"
	defaultListenPeer = "127.0.0.1:7401"
	defaultListenHTTP = "127.0.0.1:7402"
)

// app holds the inputs and outputs of the process and the global flags. All commands share it.
type app struct {
	in  io.Reader
	out io.Writer
	err io.Writer
	env func(string) string // os.Getenv, except in tests
	// isSet reports whether a variable exists, even if it is empty. It may be nil.
	isSet func(string) bool
	// ownsProcess is false in tests, where a command must leave the loggers of libraries and the signals alone.
	ownsProcess bool
	queue       *logqueue.Queue // see queueOutput; nil unless a node runs

	endpoints  []string
	credential string
	json       bool
	timeout    time.Duration
	plaintext  bool
	trace      bool

	target target
}

// run executes one command line and returns the exit code.
func run(ctx context.Context, a *app, args []string) int {
	root := newRoot(a)
	root.SetArgs(args)
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	err := root.ExecuteContext(ctx)
	if a.queue != nil {
		defer a.queue.Flush()
	}
	if err == nil {
		return exitOK
	}
	// After an error in the flags, a.json may not have been set yet.
	json := a.json || slices.Contains(args[:optionsEnd(args)], "--json")
	return report(a.err, a.explainTarget(err), json)
}

// optionsEnd returns the index of the argument "--", which ends the flags, or len(args) if there is none.
func optionsEnd(args []string) int {
	if i := slices.Index(args, "--"); i >= 0 {
		return i
	}
	return len(args)
}

func newRoot(a *app) *cobra.Command {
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
		RunE:          runGroup,
	}
	root.SetGlobalNormalizationFunc(currentFlagName)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usagef(c.CommandPath()+" --help lists the flags", "%s", err)
	})
	f := root.PersistentFlags()
	f.StringSliceVarP(&a.endpoints, "endpoints", "e", nil,
		"address of at least one node, host:port (env VIPKV_ENDPOINTS; default "+defaultListen+")")
	f.StringVar(&a.credential, "credential", "",
		"credential of a tenant or administrator, or @FILE that contains it (env VIPKV_CREDENTIAL)")
	f.BoolVar(&a.json, "json", false, "print results and errors as JSON")
	f.BoolVar(&a.trace, "trace", false, "print where the time of each of a tenant's calls went, to standard error")
	f.DurationVar(&a.timeout, "timeout", 10*time.Second,
		"maximum duration of a call, with its retries")
	f.BoolVar(&a.plaintext, "plaintext", false,
		"disable TLS, on loopback only; both nodes and clients need this flag (clients: env VIPKV_PLAINTEXT)")
	addCommands(a, root)
	addContexts(a, root)
	useInputParsers(root)
	return root
}

// addCommands adds the top-level commands, under the headings of `vipkv --help`.
func addCommands(a *app, root *cobra.Command) {
	section := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}
	section("Get started", newDemo(a), newContext(a), newConsole(a))
	section("Read and write data", newKV(a), newStream(a), newConversation(a), newTxn(a), newWatch(a), newConsumer(a))
	section("Manage tenants", newTenant(a), newToken(a), newImport(a), newExport(a))
	section("Back up and restore", newBackup(a), newRestore(a), newStandby(a))
	section("Run a cluster", newStart(a), newKeyfile(a), newCluster(a), newNode(a), newRange(a), newOperator(a),
		newConfig(a), newCapacity(a), newUpgrade(a), newMigrate(a), newKubernetes(a))
	section("Monitor and troubleshoot", withWatch(a, newStatus(a)), newDoctor(a), newEvents(a), newSlow(a), newAudit(a),
		newCall(a), newDebug(a))
	section("Test a cluster", newBench(a), newChaos(a))
	root.AddCommand(newVersion(a), newExitCodes(), newProbeClock())
}

// runGroup runs when a command that only has subcommands is called without a known one. It prints the help, or returns
// an error that names the unknown subcommand.
func runGroup(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	hint := c.CommandPath() + " --help lists the commands"
	c.SuggestionsMinimumDistance = 2
	if s := c.SuggestionsFor(args[0]); len(s) > 0 {
		hint = "did you mean " + c.CommandPath() + " " + cmp.Or(input.Closest(args[0], s), s[0]) + "?"
	}
	return usagef(hint, "%s: unknown command %q", c.CommandPath(), args[0])
}

// newGroup makes a command that only has subcommands.
func newGroup(use, short string, sub ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs, RunE: runGroup}
	c.AddCommand(sub...)
	return c
}

// argsBetween returns a validator that requires low to high arguments. A negative high means no upper limit.
func argsBetween(low, high int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) < low || (high >= 0 && len(args) > high) {
			return usagef("usage: "+c.UseLine(), "%s: wrong number of arguments: %d", c.CommandPath(), len(args))
		}
		return nil
	}
}

// withClient returns a RunE function that opens a client and passes it to the callback. A command that validates its
// arguments calls a.open itself instead, after the validation. Otherwise a missing credential would hide an error in
// the arguments.
func (a *app) withClient(
	run func(c *cobra.Command, cl *client.Client, args []string) error,
) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		cl, err := a.open(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(c, inEpoch(c, cl, args), args)
	}
}

// open makes a client from the global flags, the environment and the context.
func (a *app) open(ctx context.Context) (*client.Client, error) {
	credential, err := a.resolveCredential()
	if err != nil {
		return nil, err
	}
	if file, ok := strings.CutPrefix(a.credential, "@"); ok && credential == "" {
		return nil, usagef("", "no credential: %s is empty", file)
	}
	if credential == "" {
		return nil, usagef("give --credential KEY, --credential @FILE or VIPKV_CREDENTIAL, or see vipkv context",
			"no credential")
	}
	return a.openWith(ctx, a.resolveEndpoints(), credential, a.timeout)
}

func (a *app) openWith(ctx context.Context, endpoints []string, credential string, timeout time.Duration) (
	*client.Client, error,
) {
	if timeout <= 0 {
		return nil, usagef("10s is the default", "--timeout must be positive")
	}
	plaintext, err := a.resolvePlaintext()
	if err != nil {
		return nil, err
	}
	return client.Open(ctx, client.Options{
		Endpoints: endpoints, Credential: credential, Plaintext: plaintext, Timeout: timeout, OnTrace: a.tracePrinter(),
		OnStall: func(err error) { a.note("still trying to reconnect: " + err.Error()) },
	})
}
