package cli

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node/logqueue"
)

// The default addresses of a node.
const (
	DefaultListen     = "127.0.0.1:7400"
	DefaultListenPeer = "127.0.0.1:7401"
	DefaultListenHTTP = "127.0.0.1:7402"
)

// App holds the inputs and outputs of the process and the global flags. All commands share it.
type App struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
	Env func(string) string // os.Getenv, except in tests
	// IsSet reports whether a variable exists, even if it is empty. It may be nil.
	IsSet func(string) bool
	// OwnsProcess is false in tests, where a command must leave the loggers of libraries and the signals alone.
	OwnsProcess bool
	Version     string          // of the program
	Queue       *logqueue.Queue // see queueOutput in package start; nil unless a node runs

	Endpoints  []string
	Credential string
	JSON       bool
	Timeout    time.Duration
	Plaintext  bool
	Trace      bool

	Target Target
}

// WithClient returns a RunE function that opens a client and passes it to the callback. A command that validates its
// arguments calls a.Open itself instead, after the validation. Otherwise a missing credential would hide an error in
// the arguments.
func (a *App) WithClient(
	run func(c *cobra.Command, cl *client.Client, args []string) error,
) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		cl, err := a.Open(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(c, InEpoch(c, cl, args), args)
	}
}

// Open makes a client from the global flags, the environment and the context.
func (a *App) Open(ctx context.Context) (*client.Client, error) {
	credential, err := a.ResolveCredential()
	if err != nil {
		return nil, err
	}
	if file, ok := strings.CutPrefix(a.Credential, "@"); ok && credential == "" {
		return nil, Usagef("", "no credential: %s is empty", file)
	}
	if credential == "" {
		return nil, Usagef("give --credential KEY, --credential @FILE or VIPKV_CREDENTIAL, or see vipkv context",
			"no credential")
	}
	return a.OpenWith(ctx, a.ResolveEndpoints(), credential, a.Timeout)
}

func (a *App) OpenWith(ctx context.Context, endpoints []string, credential string, timeout time.Duration) (
	*client.Client, error,
) {
	if timeout <= 0 {
		return nil, Usagef("10s is the default", "--timeout must be positive")
	}
	plaintext, err := a.ResolvePlaintext()
	if err != nil {
		return nil, err
	}
	return client.Open(ctx, client.Options{
		Endpoints: endpoints, Credential: credential, Plaintext: plaintext, Timeout: timeout, OnTrace: a.tracePrinter(),
		OnStall: func(err error) { a.Note("still trying to reconnect: " + err.Error()) },
	})
}

// ProbeTimeout is how long the command status waits for endpoints after the call for the status has failed.
const ProbeTimeout = 3 * time.Second
