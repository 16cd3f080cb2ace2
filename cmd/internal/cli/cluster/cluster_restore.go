package cluster

import (
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node"
)

const clusterRestoreHelp = `Creates a cluster from copies of data directories. The copies must
have been made while all nodes of the old cluster were stopped. For each copy, give the address
at which the other nodes will reach its node (--listen-peer or --advertise-peer):

  vipkv cluster restore --keyfile ./keyfile \
    ./copy1=10.0.0.1:7401 ./copy2=10.0.0.2:7401 ./copy3=10.0.0.3:7401

All copies must be on this machine. For each copy DIR, the command creates an identity directory,
DIR.identity. Move DIR and DIR.identity to the machine of their node, and start the node as usual.

The new cluster has the tenants, data and credentials of the old one, but a different id. It
never connects to the old cluster, which can keep running. The copies must include a quorum of
each range's replicas. Otherwise the command fails and changes nothing. If a majority of
the nodes is lost and there are no such copies, see vipkv cluster recover.`

func newClusterRestore(a *cli.App) *cobra.Command {
	var keyfile string
	c := &cobra.Command{
		Use:   "restore --keyfile FILE DIR=ADDRESS...",
		Short: "Create a cluster from copies of data directories", Long: clusterRestoreHelp, Args: cli.ArgsBetween(1, -1),
		RunE: func(_ *cobra.Command, args []string) error {
			if keyfile == "" {
				return cli.Usagef("give the keyfile of the old cluster", "--keyfile is missing")
			}
			var copies []node.Copy
			for _, arg := range args {
				i := strings.LastIndex(arg, "=")
				if i < 1 {
					return cli.Usagef("DIR=HOST:PORT", "%q needs both a directory and an address", arg)
				}
				if _, _, err := net.SplitHostPort(arg[i+1:]); err != nil {
					return cli.Usagef("DIR=HOST:PORT", "%q is not an address", arg[i+1:])
				}
				copies = append(copies, node.Copy{DataDir: arg[:i], PeerAddress: arg[i+1:]})
			}
			restored, err := node.Restore(keyfile, copies)
			if err != nil {
				return err
			}
			return printRestored(a, restored)
		},
	}
	c.Flags().StringVar(&keyfile, "keyfile", "", "the old cluster's keyfile")
	return c
}

func printRestored(a *cli.App, restored []node.Restored) error {
	cluster := fmt.Sprintf("%x", restored[0].Member.Cluster)
	a.Note("note: tenants with keys in Vault share them with the original cluster. A shred there also ends them here; " +
		"a shred here spares the keys. vipkv tenant key rotate gives a tenant a key of its own.")
	if a.JSON {
		nodes := make([]cli.Object, len(restored))
		for i, r := range restored {
			nodes[i] = cli.Object{"node": uint64(r.Member.Node), "data": r.DataDir,
				"identity":     string(r.Identity),
				"peer_address": r.PeerAddress}
		}
		return a.PrintJSON(cli.Object{"cluster_id": cluster, "nodes": nodes})
	}
	rows := [][]string{{"NODE", "PEERS", "DATA", "IDENTITY"}}
	for _, r := range restored {
		rows = append(rows, []string{
			cli.U64(uint64(r.Member.Node)), r.PeerAddress, r.DataDir, string(r.Identity)})
	}
	if err := a.Table(rows); err != nil {
		return err
	}
	defer a.NoteReplay("NAME")
	return a.Printf("\ncluster %s is ready to be started\n%s", cluster, afterNewCluster)
}
