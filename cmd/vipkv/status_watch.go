package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	watchIntervalMin = 100 * time.Millisecond
	clearScreen      = "\x1b[H\x1b[2J"
)

// withWatch adds --watch and --interval to the command status.
func withWatch(a *app, c *cobra.Command) *cobra.Command {
	var watch bool
	var interval time.Duration
	once := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case !watch && c.Flags().Changed("interval"):
			return usagef("", "--interval needs --watch")
		case !watch:
			return once(c, args)
		case interval < watchIntervalMin:
			return usagef("", "--interval must be at least %v", watchIntervalMin)
		}
		return a.withClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			return a.watchStatus(c.Context(), cl, interval)
		})(c, args)
	}
	c.Flags().BoolVarP(&watch, "watch", "w", false, "show the status again and again, until interrupted")
	c.Flags().DurationVar(&interval, "interval", 2*time.Second, "pause between two views of --watch")
	return c
}

// watchStatus shows the status until ctx ends. It outlasts an unavailable cluster. On a terminal, each view replaces
// the previous one.
func (a *app) watchStatus(ctx context.Context, cl *client.Client, interval time.Duration) error {
	separator := "\n"
	if f, ok := a.out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		separator = clearScreen
	}
	for {
		var view bytes.Buffer // shown at once, so that the screen is not empty while a call waits
		buffered := *a
		buffered.out = &view
		s, err := cl.Admin().Status(ctx)
		if err != nil {
			err = buffered.diagnose(ctx, cl, err)
		} else {
			err = buffered.showStatus(s, backupStatus(ctx, cl, s))
		}
		if ctx.Err() != nil {
			return nil
		}
		code, hint := exitOK, ""
		if err != nil {
			code, hint = explain(err)
		}
		switch code {
		case exitOK, exitProblems:
		case exitUnavailable:
			if err := buffered.result(object{"healthy": false, "problems": []string{err.Error()}, "advice": hint,
				"nodes": []object{}, "placement_leader_node": 0}, "%v\nhint: %s\n", err, hint); err != nil {
				return err
			}
		default:
			return err
		}
		heading := ""
		if !a.json {
			heading = separator + time.Now().UTC().Format(time.RFC3339) + "\n"
		}
		if _, err := io.WriteString(a.out, heading+view.String()); err != nil { // the view is escaped already
			return err
		}
		if (wait.Real{}).Sleep(ctx, interval) != nil {
			return nil
		}
	}
}
