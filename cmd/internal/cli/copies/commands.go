// Package copies has the commands that keep copies of tenants and bring them back: backup, restore and standby. It also
// exports the code that fills a new tenant, for clones and imports, and the lines about backups and standbys in the status.
package copies

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the commands that back up and restore.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newBackup(a), newRestore(a), newStandby(a)}
}
