// Command vipkv is the only binary of the product: it runs a node (start) or a cluster on one machine (demo), and is
// also the command-line client. See `vipkv help COMMAND` and `vipkv help exit-codes`.
//
// Most files are named after the command that they implement: kv_put.go has `vipkv kv put`. The function that builds a
// command has a name that begins with "new". Three files hold the code that all commands share:
//
//   - root.go: the type app, with the standard streams and the global flags, and the functions that open a client.
//   - output.go: the functions that print results, as text or as JSON.
//   - exit.go: the exit codes, and usagef and failf, which create errors. Both take a hint before the format string. A
//     hint is advice for the user, and is printed below the error message.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	configureBufferPool()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	isSet := func(name string) bool { _, ok := os.LookupEnv(name); return ok }
	code := run(ctx, &app{in: os.Stdin, out: os.Stdout, err: os.Stderr, env: os.Getenv, isSet: isSet, ownsProcess: true}, os.Args[1:])
	stop()
	os.Exit(code)
}
