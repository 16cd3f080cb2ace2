package copies

import (
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/sites"
)

const standbyPairHelp = `Links two clusters, so that each can be the standby of the other's tenants. FIRST and SECOND
are contexts. Both clusters need the same keyfile, key services and cluster version.

The nodes connect to the other cluster's peer ports, with mutual TLS. If they cannot reach the
advertised addresses, give others with --link; one node or a load balancer is enough. Run the
command again to change the addresses. Without --link, or if it fails, the stored ones stay.

SECOND adopts the certificate authority that the clients of FIRST trust. So name the cluster
with the existing applications first.`

func newStandbyPair(a *cli.App) *cobra.Command {
	var links []string
	c := &cobra.Command{
		Use: "pair FIRST SECOND", Short: "Link two clusters", Long: standbyPairHelp, Args: cli.ArgsBetween(2, 2),
		Example: "  vipkv standby pair east west\n" +
			"  vipkv standby pair east west --link east=east.example.com:7401 --link west=west.example.com:7401",
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == args[1] {
				return cli.Usagef("name the contexts of two clusters", "a cluster cannot be its own standby")
			}
			both := []sites.Site{{Name: args[0]}, {Name: args[1]}}
			for _, link := range links {
				name, address, _ := strings.Cut(link, "=")
				i := slices.Index(args, name)
				if _, _, err := net.SplitHostPort(address); err != nil || i < 0 {
					return cli.Usagef("", "--link %q must be %s=HOST:PORT or %s=HOST:PORT", link, args[0], args[1])
				}
				both[i].Addresses = append(both[i].Addresses, address)
			}
			for i, name := range args {
				cl, err := openSite(c.Context(), a, name)
				if err != nil {
					return err
				}
				defer cl.Close()
				both[i].Admin = cl.Admin()
			}
			a.ShowProgress("testing the link")
			err := sites.Pair(c.Context(), both[0], both[1])
			if a.ShowProgress(""); err != nil {
				return err
			}
			return a.Result(cli.Object{"paired": args},
				"%s and %s are paired; next: vipkv standby add NAME --from %[1]s --to %[2]s\n", args[0], args[1])
		},
	}
	c.Flags().StringArrayVar(&links, "link", nil, "where the other cluster reaches a peer port, CONTEXT=HOST:PORT; can be repeated")
	return c
}

const standbyUnpairHelp = `Makes clusters forget their peer, and refuse its connections. Name both contexts, or only the
survivor if the other cluster is lost. First end the pairing of all tenants with vipkv standby remove.`

func newStandbyUnpair(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "unpair FIRST [SECOND]", Short: "End the link between two clusters", Long: standbyUnpairHelp, Args: cli.ArgsBetween(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			var all []sites.Site
			for _, name := range args {
				cl, err := openSite(c.Context(), a, name)
				if err != nil {
					return err
				}
				defer cl.Close()
				all = append(all, sites.Site{Name: name, Admin: cl.Admin()})
			}
			if err := sites.Unpair(c.Context(), all...); err != nil {
				return err
			}
			return a.Result(cli.Object{"unpaired": args}, "unpaired %s\n", strings.Join(args, " and "))
		},
	}
}
