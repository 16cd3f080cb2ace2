// Package trial has the commands that test a cluster: bench, which measures it, and chaos, which checks it under faults.
package trial

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the commands that test a cluster.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newBench(a), newChaos(a)}
}
