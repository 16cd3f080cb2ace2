// Package demo has the command demo, which runs a cluster on one machine. Each node is a child process that runs
// vipkv start.
package demo

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the command demo.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newDemo(a)}
}
