package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/console"
)

const consoleHelp = `Serves the web console of a cluster on this machine until Ctrl-C, and opens it in
a browser. It needs the admin or a viewer's credential, and changes nothing.

  vipkv console
  vipkv console --context prod --no-open
  vipkv console --listen 127.0.0.1:7480     # for ssh -L 7480:127.0.0.1:7480

The link contains a secret, which is new at each start. Whoever has it and can reach the port
sees what a viewer sees. With --json, the command prints {"console":"LINK"} and opens no browser.`

func newConsole(a *app) *cobra.Command {
	var listen string
	var noOpen bool
	c := &cobra.Command{
		Use: "console", Short: "Open the web console of a cluster", Long: consoleHelp, Args: argsBetween(0, 0),
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			// A cluster that does not answer is something for the console to show. A wrong credential is not.
			if _, err := cl.Admin().Status(c.Context()); err != nil {
				if code, _ := explain(err); code != exitUnavailable {
					return err
				}
				a.note("the cluster does not answer; the console keeps asking")
			}
			server, err := console.New(console.Config{Client: cl, Listen: listen})
			if errors.Is(err, console.ErrNotLoopback) {
				return usagef("from another machine, use ssh -L or run vipkv console there", "--listen: %v", err)
			} else if err != nil {
				return usagef("such as --listen 127.0.0.1:7480; port 0 chooses a free one", "--listen: %v", err)
			}
			if err := a.result(object{"console": server.URL()}, "%s\n", server.URL()); err != nil {
				return err
			}
			if !a.json {
				a.note("Ctrl-C stops the console.")
			}
			if !a.json && !noOpen {
				a.openBrowser(server.TicketURL())
			}
			return server.Run(c.Context())
		}),
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:0", "address of the console, on loopback; port 0 chooses a free one")
	c.Flags().BoolVar(&noOpen, "no-open", false, "only print the link")
	return c
}

// openBrowser shows a link in the desktop's browser, if there is a desktop.
func (a *app) openBrowser(link string) {
	opener := "open"
	if runtime.GOOS != "darwin" {
		if opener = "xdg-open"; a.env("DISPLAY")+a.env("WAYLAND_DISPLAY") == "" {
			return
		}
	}
	cmd := exec.Command(opener, link)
	if err := cmd.Start(); err != nil {
		a.note(fmt.Sprintf("open the link yourself: %v", err))
		return
	}
	go func() { _ = cmd.Wait() }() // it may run for as long as the browser
}

// demoStartCommand returns the command that starts a node of the demo in dir. node is 0 if it is not known.
func demoStartCommand(dir string, node uint64) string {
	number := "NODE"
	if node != 0 {
		number = u64(node)
	}
	return fmt.Sprintf("vipkv demo start %s --data %s", number, shellQuote(dir))
}

// startConsole serves the demo's console until ctx ends, and returns its link.
func (d *demo) startConsole(ctx context.Context, endpoints []string, admin string) (string, error) {
	cl, err := d.a.openWith(ctx, endpoints, admin, d.a.timeout)
	if err != nil {
		return "", err
	}
	server, err := console.New(console.Config{Client: cl, StartNode: func(node uint64) (remedy, command string) {
		if remedy = "If it was stopped by `vipkv demo stop`, start it again."; d.restartDelay > 0 {
			remedy = "The demo restarts a node that has ended. " + remedy
		} else {
			remedy += " Otherwise start the demo again."
		}
		return remedy, demoStartCommand(string(d.absolute), node)
	}})
	if err != nil {
		return "", errors.Join(fmt.Errorf("start the console: %w", err), cl.Close())
	}
	go func() {
		defer cl.Close()
		if err := server.Run(ctx); err != nil {
			d.logf("continuing without a console: %v\n", err)
		}
	}()
	return server.URL(), nil
}
