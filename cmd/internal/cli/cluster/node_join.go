package cluster

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto/input"
)

const nodeJoinHelp = `Lets the node on this machine join a cluster. If the node is not running,
it joins when it starts. --data or --config must have the same value as for vipkv start.

To get a token, run vipkv node join-token create on any machine with the admin credential.
With --join, give the peer address (--listen-peer) of at least one node of the cluster. If
--join is missing, the addresses in the configuration file are used.`

func newNodeJoin(a *cli.App) *cobra.Command {
	var locator nodeLocator
	var wait time.Duration
	var token string
	var join []string
	c := &cobra.Command{
		Use: "join --data DIR --token TOKEN --join ADDRESS", Short: "Let the node on this machine join a cluster",
		Long: nodeJoinHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, dir, err := locator.find()
			if err != nil {
				return err
			}
			if join = input.List(join); len(join) == 0 {
				join = cfg.Join
			}
			text, err := cli.TokenArgument(token)
			if err != nil {
				return err
			}
			if _, err := peering.ParseToken(text); err != nil {
				return cli.Usagef("", "--token: %w", err)
			}
			if len(join) == 0 {
				return cli.Usagef("peer addresses of the cluster's nodes, host:port", "--join is missing")
			}
			instruction := identity.Instruction{Join: join, Token: text}
			if err := instructNode(c.Context(), a, dir, instruction, wait); err != nil {
				return err
			}
			member, err := dir.Member()
			if err != nil || member == nil {
				return errors.Join(err, fmt.Errorf("the node has joined, but its identity is missing in "+
					"%s", dir))
			}
			return a.Result(cli.Object{"node": uint64(member.Member.Node)},
				"this machine is node %d now\n", member.Member.Node)
		},
	}
	locator.register(c)
	f := c.Flags()
	f.StringVar(&token, "token", "", "join token, or @FILE to read it from a file")
	f.StringSliceVar(&join, "join", nil,
		"address of at least one node of the cluster (its --listen-peer)")
	f.DurationVar(&wait, "wait", 30*time.Second, "maximum time to wait for the node")
	return c
}

const joinTokenHelp = `Prints a token with which nodes can join the cluster until the token
expires.

If a node has lost its identity directory but still has its data, create a token for that node
with --node, and let it join with that token. The node must be stopped before you create the
token. The node's old private key becomes invalid.`

func newJoinToken(a *cli.App) *cobra.Command {
	var ttl time.Duration
	var node uint64
	c := &cobra.Command{
		Use: "create", Short: "Create a token with which nodes join",
		Long: joinTokenHelp, Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			t, err := cl.Admin().CreateJoinToken(c.Context(), node, ttl)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(cli.Object{"token": t.Token, "expires_ms": t.ExpiresMs, "join": t.Join})
			}
			fmt.Fprintf(a.Err, "On the machine of the node:\n  vipkv node join --data DIR --join %s "+
				"--token \\\n",
				strings.Join(t.Join, ","))
			return a.Printf("%s\n", t.Token)
		}),
	}
	c.Flags().DurationVar(&ttl, "valid", time.Hour, "time until the token expires, at most 168h")
	c.Flags().Uint64Var(&node, "node", 0, "id of a node that has lost its identity directory")
	return cli.NewGroup("join-token", "Create tokens with which nodes join", c)
}
