// Package start has the command start, which runs a node. It reads the node's configuration from flags and a file, and
// prepares the process: its heap, its threads and its log. The node itself is in kv/node.
package start

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the command start.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newStart(a)}
}
