// Package cluster has the commands that operate a cluster: keyfile, cluster, node, range, operator, config, capacity,
// upgrade, migrate and kubernetes. The command that runs a node is in package start.
package cluster

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the commands that operate a cluster.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		newKeyfile(a), newCluster(a), newNode(a), newRange(a), newOperator(a),
		newConfig(a), newCapacity(a), newUpgrade(a), newMigrate(a), newKubernetes(a),
	}
}
