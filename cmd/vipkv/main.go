// Command vipkv is the only binary of the product: it runs a node (start) or a cluster on one machine (demo), and is
// also the command-line client. See `vipkv help COMMAND` and `vipkv help exit-codes`.
//
// This package has the root command and the version. The other commands are in cmd/internal/cli and the packages
// below it.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
)

func main() {
	start.ConfigureBufferPool()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	isSet := func(name string) bool { _, ok := os.LookupEnv(name); return ok }
	code := run(ctx, &cli.App{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Env: os.Getenv, IsSet: isSet, OwnsProcess: true}, os.Args[1:])
	stop()
	os.Exit(code)
}
