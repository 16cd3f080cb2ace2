package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

const nodeProbeHelp = `Asks a node's HTTP port for a probe: healthz, readyz or votez. It needs no credential, and
suits the health check of a container, whose image has no curl. The exit code is 0 if the probe
passes, and 6 if it fails or the node does not answer.`

func newNodeProbe(a *cli.App) *cobra.Command {
	var address string
	probes := []string{"healthz", "readyz", "votez"}
	c := &cobra.Command{
		Use: "probe healthz|readyz|votez", Short: "Ask a node whether it is alive, ready or able to vote",
		Long: nodeProbeHelp, Args: cli.ArgsBetween(1, 1), ValidArgs: probes,
		RunE: func(c *cobra.Command, args []string) error {
			if !slices.Contains(probes, args[0]) {
				return cli.Usagef("healthz, readyz or votez", "unknown probe %q", args[0])
			}
			if _, _, err := net.SplitHostPort(address); err != nil {
				return cli.Usagef("host:port", "--http: %q is not an address", address)
			}
			ctx, cancel := context.WithTimeout(c.Context(), a.Timeout)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/"+args[0], nil)
			if err != nil {
				return cli.Usagef("host:port", "--http: %w", err)
			}
			resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
			if err != nil {
				return cli.Failf(cli.ExitUnavailable, "--http is the node's --listen-http", "%s does not answer: %w", address, err)
			}
			defer resp.Body.Close()
			var answer struct{ Status, Reason string }
			_ = json.NewDecoder(io.LimitReader(resp.Body, 1<<16)).Decode(&answer) // another server may answer
			if resp.StatusCode != http.StatusOK || answer.Status != "ok" {
				return cli.Failf(cli.ExitUnavailable, "", "%s fails: %s", args[0],
					cmp.Or(answer.Reason, "the answer ("+resp.Status+") is not that of a node"))
			}
			return a.Result(cli.Object{"probe": args[0], "status": answer.Status}, "%s passes\n", args[0])
		},
	}
	c.Flags().StringVar(&address, "http", cli.DefaultListenHTTP, "the node's HTTP address")
	return c
}
