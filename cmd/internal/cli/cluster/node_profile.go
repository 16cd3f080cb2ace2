package cluster

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const nodeProfileHelp = `Writes a profile of a node's process to a file, for go tool pprof. KIND
is cpu, heap, allocs or goroutine. A profile does not contain tenants' keys or values.

  vipkv node profile 2 cpu --seconds 10 --output cpu.pprof
  go tool pprof -top cpu.pprof`

func newNodeProfile(a *cli.App) *cobra.Command {
	var seconds int
	var file string
	c := &cobra.Command{
		Use: "profile NODE KIND", Short: "Write a profile of a node's process to a file",
		Long: nodeProfileHelp, Args: cli.ArgsBetween(2, 2),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := cli.NodeArgument(args[0])
			if err != nil {
				return err
			}
			if file == "" {
				file = fmt.Sprintf("node%d-%s.pprof", id, args[1])
			}
			profile, err := fetchProfile(a, c, id, args[1], seconds)
			if err != nil {
				return err
			}
			if err := os.WriteFile(file, profile, 0o600); err != nil {
				return fmt.Errorf("write the profile: %w", err)
			}
			return a.Result(cli.Object{"node": id, "kind": args[1], "file": file},
				"%s: see go tool pprof -top %s\n", file, file)
		},
	}
	c.Flags().IntVar(&seconds, "seconds", 10, "length of a cpu profile in seconds, 1 to 30")
	c.Flags().StringVarP(&file, "output", "o", "",
		"file to write (default node<NODE>-<KIND>.pprof)")
	return c
}

// fetchProfile fetches a profile from one node. It looks up the node's client address and connects to it directly.
func fetchProfile(a *cli.App, c *cobra.Command, id uint64, kind string, seconds int) ([]byte, error) {
	cl, err := a.Open(c.Context())
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	nodes, err := cl.Admin().ListNodes(c.Context())
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(nodes, func(n *vipkvpb.Node) bool { return n.Id == id })
	if i < 0 {
		return nil, cli.Failf(cli.ExitNotFound, "vipkv node list shows the nodes", "there is no node %d", id)
	}
	credential, err := a.ResolveCredential()
	if err != nil {
		return nil, err
	}
	timeout := a.Timeout + time.Duration(seconds)*time.Second
	nodeClient, err := a.OpenWith(c.Context(), []string{nodes[i].ClientAddress}, credential, timeout)
	if err != nil {
		return nil, err
	}
	defer nodeClient.Close()
	return nodeClient.Admin().Profile(c.Context(), kind, seconds)
}
