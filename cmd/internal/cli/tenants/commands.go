// Package tenants has the commands that manage tenants: tenant, token, import and export. The commands of the cluster's
// own credentials and placement share their code with those of a tenant.
package tenants

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the commands that manage tenants.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newTenant(a), newToken(a), newImport(a), newExport(a)}
}
