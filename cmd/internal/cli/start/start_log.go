package start

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"google.golang.org/grpc/grpclog"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node/logqueue"
)

// queueOutput makes all further output to a.Err go through a queue, so that no reader can block a node. run flushes it.
func queueOutput(a *cli.App) *logqueue.Queue {
	if a.OwnsProcess {
		if out, err := logqueue.UnblockStderr(a.Env); err != nil {
			fmt.Fprintf(a.Err, "warning: after a panic, the node exits only if its log is read: %v\n", err)
		} else {
			a.Err = out
		}
	}
	a.Queue = logqueue.New(a.Err)
	a.Err = a.Queue
	if a.OwnsProcess {
		redirectLibraries(a.Queue)
		signal.Ignore(syscall.SIGPIPE) // otherwise a reader that exits would end the node
	}
	return a.Queue
}

// redirectLibraries redirects the libraries that write to standard error by themselves. net/http and OpenTelemetry use
// package log. gRPC has a logger of its own, with two variables for its level.
func redirectLibraries(q *logqueue.Queue) {
	log.SetOutput(q)
	info, warnings, failures := io.Discard, io.Discard, io.Discard
	switch out := (grpcOutput{q}); strings.ToLower(os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) { // a level includes the higher ones
	case "info":
		info = out
	case "warning":
		warnings = out
	case "", "error":
		failures = out
	}
	verbosity, _ := strconv.Atoi(os.Getenv("GRPC_GO_LOG_VERBOSITY_LEVEL")) // 0 unless it is a number
	grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(info, warnings, failures, verbosity))
}

// grpcOutput flushes the queue after a fatal line, because gRPC then ends the process.
type grpcOutput struct{ *logqueue.Queue }

// Write implements io.Writer.
func (o grpcOutput) Write(line []byte) (int, error) {
	const date = len("2006/01/02 15:04:05 ")
	if len(line) > date && bytes.HasPrefix(line[date:], []byte("FATAL: ")) {
		defer o.Flush()
	}
	return o.Queue.Write(line)
}
