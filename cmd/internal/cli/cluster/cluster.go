package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/cmd/internal/cli/tenants"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/wait"
)

func newCluster(a *cli.App) *cobra.Command {
	return cli.NewGroup("cluster", "Create a cluster, and manage its system range, clock, keys and credentials",
		newClusterInit(a), newClusterForm(a), newClusterCA(a), newClusterRestore(a), newClusterRecover(a),
		newClusterPlace(a), newCorrectClock(a), tenants.NewCredentials(a, true),
		newRootKey(a), newAuthority(a))
}

const clusterInitHelp = `Creates a cluster whose first node is the one on this machine. Other
nodes can join it afterwards. If the node is not running, the cluster is created when it starts.
--data or --config must have the same value as for vipkv start.

The command fails if the node already belongs to a cluster. It prints the path of the file with
the admin credential. To choose that file, start the node with --admin-credential-out.`

func newClusterInit(a *cli.App) *cobra.Command {
	var locator nodeLocator
	var timeout time.Duration
	c := &cobra.Command{
		Use: "init --data DIR", Short: "Create a cluster with the node on this machine",
		Long: clusterInitHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, dir, err := locator.find()
			if err != nil {
				return err
			}
			if err := instructNode(c.Context(), a, dir, identity.Instruction{Init: true}, timeout); err != nil {
				return err
			}
			credential := cfg.AdminCredentialOut
			if credential == "" {
				credential = dir.AdminCredentialPath()
			}
			return a.Result(cli.Object{"admin_credential": credential},
				"cluster created; its admin credential is in %s\n", credential)
		},
	}
	locator.register(c)
	c.Flags().DurationVar(&timeout, "wait", 30*time.Second, "maximum time to wait for the node")
	return c
}

// nodeLocator finds the identity directory of the node on this machine. That directory holds the node's private key and
// its record of cluster membership. The fields hold the flags --config, --data and --identity, which have the same
// meaning as for vipkv start.
type nodeLocator struct{ config, data, identity string }

func (p *nodeLocator) register(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&p.config, "config", "", "the node's configuration file")
	f.StringVar(&p.data, "data", "", "the node's data directory")
	f.StringVar(&p.identity, "identity", "", "the node's identity directory (default: DATA.identity)")
}

// find returns the node's configuration and its identity directory. The flags override the configuration file.
func (p *nodeLocator) find() (start.NodeConfig, identity.Dir, error) {
	cfg := start.DefaultNodeConfig()
	if p.config != "" {
		if err := start.ReadConfig(p.config, &cfg); err != nil {
			return cfg, "", err
		}
	}
	if p.data != "" {
		cfg.Data = p.data
		delete(cfg.Places, "data")
	}
	if p.identity != "" {
		cfg.Identity = p.identity
		delete(cfg.Places, "identity")
	}
	if err := cfg.ExpandPaths(); err != nil {
		return cfg, "", err
	}
	if cfg.Identity != "" || cfg.Data != "" {
		return cfg, cfg.IdentityDir(), nil
	}
	return cfg, "", cli.Usagef("give the same --data or --config as to vipkv start",
		"cannot find the node's identity directory")
}

// instructNode instructs the node on this machine to create or join a cluster. It writes the instruction into the
// node's identity directory. Then it waits until the node has carried out the instruction and removed it.
func instructNode(
	ctx context.Context, a *cli.App, dir identity.Dir, instruction identity.Instruction, timeout time.Duration,
) error {
	member, err := dir.Member()
	if err != nil {
		return err
	}
	if member != nil {
		return cli.Failf(cli.ExitConflict, "vipkv status shows its cluster",
			"this node already belongs to a cluster, as %v", member.Member)
	}
	if err := dir.SetInstruction(instruction); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		pending, err := dir.Instruction()
		if err != nil {
			return err
		}
		if !pending.IsSet() {
			return nil
		}
		err = wait.Real{}.Sleep(ctx, 100*time.Millisecond)
		if errors.Is(err, context.Canceled) {
			return fmt.Errorf("interrupted; the request remains pending in %s", dir)
		}
		if err != nil {
			return cli.Failf(cli.ExitUnavailable, "start the node; if it runs, see its log and /readyz",
				"the node has not answered within %v; the request remains pending in %s", timeout, dir)
		}
	}
}
