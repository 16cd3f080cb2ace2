package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/console"
)

const consoleHelp = `Serves the web console on this machine until Ctrl-C, and opens it in a browser. It
changes nothing. The admin or a viewer's credential shows the cluster, and no values.
A tenant's credential shows that tenant's keys, streams, consumers, quota and usage.

  vipkv console
  vipkv console --credential @acme.key      # browse a tenant's data
  vipkv console --browse                    # the cluster, and the data of the context's tenant
  vipkv console --backups s3://bucket/vipkv # read the recovery windows there
  vipkv console --listen 127.0.0.1:7480     # for ssh -L 7480:127.0.0.1:7480

The link contains a secret, which is new at each start. Whoever has it and can reach the port
sees all pages. With --json, the command prints {"console":"LINK"} and opens no browser.`

// checkConsoleAccess fails unless the cluster accepts the credential as an operator's or a tenant's. A cluster that does
// not answer is something for the console to show.
func (a *app) checkConsoleAccess(ctx context.Context, cl *client.Client) (ofTenant bool, err error) {
	_, err = cl.Admin().Status(ctx)
	if ofTenant = status.Code(err) == codes.PermissionDenied; ofTenant {
		_, err = cl.Access(ctx)
	}
	if err == nil {
		return ofTenant, nil
	}
	if code, _ := explain(err); code != exitUnavailable {
		return false, err
	}
	a.note("the cluster does not answer; the console keeps asking")
	return ofTenant, nil
}

// contextTenant returns a client with the tenant's credential of the context, which shares the connections of cl.
func (a *app) contextTenant(ctx context.Context, cl *client.Client) (*client.Client, error) {
	a.target.role, a.target.resolved = roleTenant, false
	credential, err := a.resolveCredential()
	if err != nil {
		return nil, err
	}
	data := cl.WithCredential(credential)
	if _, err := data.Access(ctx); credential == "" || status.Code(err) == codes.PermissionDenied {
		return nil, usagef("give a tenant's credential with --credential instead, or see vipkv context set --help",
			"--browse needs a context that has a tenant's credential")
	}
	return data, nil // its pages show any other error
}

func newConsole(a *app) *cobra.Command {
	var listen string
	var noOpen, browse bool
	backups := a.destination()
	c := &cobra.Command{
		Use: "console", Short: "Open the web console of a cluster, or of a tenant's data", Long: consoleHelp, Args: argsBetween(0, 0),
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			ofTenant, err := a.checkConsoleAccess(c.Context(), cl)
			cfg := console.Config{Client: cl, OfTenant: ofTenant, Listen: listen}
			if err == nil && browse {
				cfg.Data, err = a.contextTenant(c.Context(), cl)
			}
			if err == nil && c.Flags().Changed("backups") {
				cfg.Backups, err = backups.open(c.Context())
			}
			if err != nil {
				return err
			}
			server, err := console.New(cfg)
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
	c.Flags().BoolVar(&browse, "browse", false, "also show the data of the context's tenant")
	backups.add(c, "backups")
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

// startConsole serves the demo's console, with the data of its tenant, until ctx ends, and returns its link.
func (d *demo) startConsole(ctx context.Context, endpoints []string, admin, tenant string) (string, error) {
	cl, err := d.a.openWith(ctx, endpoints, admin, d.a.timeout)
	if err != nil {
		return "", err
	}
	server, err := console.New(console.Config{Client: cl, Data: cl.WithCredential(tenant), StartNode: func(node uint64) (remedy, command string) {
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
