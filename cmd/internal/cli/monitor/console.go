package monitor

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/copies"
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
func checkConsoleAccess(ctx context.Context, a *cli.App, cl *client.Client) (ofTenant bool, err error) {
	_, err = cl.Admin().Status(ctx)
	if ofTenant = status.Code(err) == codes.PermissionDenied; ofTenant {
		_, err = cl.Access(ctx)
	}
	if err == nil {
		return ofTenant, nil
	}
	if code, _ := cli.Explain(err); code != cli.ExitUnavailable {
		return false, err
	}
	a.Note("the cluster does not answer; the console keeps asking")
	return ofTenant, nil
}

// contextTenant returns a client with the tenant's credential of the context, which shares the connections of cl.
func contextTenant(ctx context.Context, a *cli.App, cl *client.Client) (*client.Client, error) {
	a.Target.Role, a.Target.Resolved = cli.RoleTenant, false
	credential, err := a.ResolveCredential()
	if err != nil {
		return nil, err
	}
	data := cl.WithCredential(credential)
	if _, err := data.Access(ctx); credential == "" || status.Code(err) == codes.PermissionDenied {
		return nil, cli.Usagef("give a tenant's credential with --credential instead, or see vipkv context set --help",
			"--browse needs a context that has a tenant's credential")
	}
	return data, nil // its pages show any other error
}

func NewConsole(a *cli.App) *cobra.Command {
	var listen string
	var noOpen, browse bool
	backups := copies.Destination(a)
	c := &cobra.Command{
		Use: "console", Short: "Open the web console of a cluster, or of a tenant's data", Long: consoleHelp, Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			ofTenant, err := checkConsoleAccess(c.Context(), a, cl)
			cfg := console.Config{Client: cl, OfTenant: ofTenant, Listen: listen}
			if err == nil && browse {
				cfg.Data, err = contextTenant(c.Context(), a, cl)
			}
			if err == nil && c.Flags().Changed("backups") {
				cfg.Backups, err = backups.Open(c.Context())
			}
			if err != nil {
				return err
			}
			server, err := console.New(cfg)
			if errors.Is(err, console.ErrNotLoopback) {
				return cli.Usagef("from another machine, use ssh -L or run vipkv console there", "--listen: %v", err)
			} else if err != nil {
				return cli.Usagef("such as --listen 127.0.0.1:7480; port 0 chooses a free one", "--listen: %v", err)
			}
			if err := a.Result(cli.Object{"console": server.URL()}, "%s\n", server.URL()); err != nil {
				return err
			}
			if !a.JSON {
				a.Note("Ctrl-C stops the console.")
			}
			if !a.JSON && !noOpen {
				openBrowser(a, server.TicketURL())
			}
			return server.Run(c.Context())
		}),
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:0", "address of the console, on loopback; port 0 chooses a free one")
	c.Flags().BoolVar(&noOpen, "no-open", false, "only print the link")
	c.Flags().BoolVar(&browse, "browse", false, "also show the data of the context's tenant")
	backups.Add(c, "backups")
	return c
}

// openBrowser shows a link in the desktop's browser, if there is a desktop.
func openBrowser(a *cli.App, link string) {
	opener := "open"
	if runtime.GOOS != "darwin" {
		if opener = "xdg-open"; a.Env("DISPLAY")+a.Env("WAYLAND_DISPLAY") == "" {
			return
		}
	}
	cmd := exec.Command(opener, link)
	if err := cmd.Start(); err != nil {
		a.Note(fmt.Sprintf("open the link yourself: %v", err))
		return
	}
	go func() { _ = cmd.Wait() }() // it may run for as long as the browser
}
