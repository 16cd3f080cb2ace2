package monitor

import (
	"bytes"
	"context"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/copies"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	watchIntervalMin = 100 * time.Millisecond
	clearScreen      = "\x1b[H\x1b[2J"
)

// withWatch adds --watch and --interval to the command status.
func withWatch(a *cli.App, c *cobra.Command) *cobra.Command {
	var watch bool
	var interval time.Duration
	once := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case !watch && c.Flags().Changed("interval"):
			return cli.Usagef("", "--interval needs --watch")
		case !watch:
			return once(c, args)
		case interval < watchIntervalMin:
			return cli.Usagef("", "--interval must be at least %v", watchIntervalMin)
		}
		return a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			return watchStatus(c.Context(), a, cl, interval)
		})(c, args)
	}
	c.Flags().BoolVarP(&watch, "watch", "w", false, "show the status again and again, until interrupted")
	c.Flags().DurationVar(&interval, "interval", 2*time.Second, "pause between two views of --watch")
	return c
}

// watchStatus shows the status until ctx ends. It outlasts an unavailable cluster. On a terminal, each view replaces
// the previous one.
func watchStatus(ctx context.Context, a *cli.App, cl *client.Client, interval time.Duration) error {
	separator := "\n"
	if f, ok := a.Out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		separator = clearScreen
	}
	for {
		var view bytes.Buffer // shown at once, so that the screen is not empty while a call waits
		buffered := *a
		buffered.Out = &view
		s, err := cl.Admin().Status(ctx)
		if err != nil {
			err = diagnose(ctx, &buffered, cl, err)
		} else {
			err = showStatus(&buffered, s, copies.BackupStatus(ctx, cl, s))
		}
		if ctx.Err() != nil {
			return nil
		}
		code, hint := cli.ExitOK, ""
		if err != nil {
			code, hint = cli.Explain(err)
		}
		switch code {
		case cli.ExitOK, cli.ExitProblems:
		case cli.ExitUnavailable:
			if err := buffered.Result(cli.Object{"healthy": false, "problems": []string{err.Error()}, "advice": hint,
				"nodes": []cli.Object{}, "placement_leader_node": 0}, "%v\nhint: %s\n", err, hint); err != nil {
				return err
			}
		default:
			return err
		}
		heading := ""
		if !a.JSON {
			heading = separator + time.Now().UTC().Format(time.RFC3339) + "\n"
		}
		if _, err := io.WriteString(a.Out, heading+view.String()); err != nil { // the view is escaped already
			return err
		}
		if (wait.Real{}).Sleep(ctx, interval) != nil {
			return nil
		}
	}
}
