package cluster

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newRootKey(a *cli.App) *cobra.Command {
	return cli.NewGroup("root-key", "Show and change the root key that the cluster uses",
		newRootKeyList(a), newRootKeyActivate(a))
}

func newRootKeyList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the root keys in the nodes' keyfiles, and whether they are needed",
		Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			keys, err := cl.Admin().ListRootKeys(c.Context())
			if err != nil {
				return err
			}
			rows, list := [][]string{{"ID", "FINGERPRINT", "STATE", "MISSING ON"}}, []cli.Object{}
			for _, k := range keys {
				missing := "-"
				if len(k.MissingOn) > 0 {
					missing = fmt.Sprint("nodes ", k.MissingOn)
				}
				rows = append(rows, []string{k.Id, k.Fingerprint, rootKeyState(k), missing})
				list = append(list, cli.Object{"id": k.Id, "fingerprint": k.Fingerprint, "needed_by": k.NeededBy,
					"state": proto.Word(k.State), "missing_on": append([]uint64{}, k.MissingOn...),
					"needed_by_backups": append([]string{}, k.NeededByBackups...)})
			}
			return a.ResultTable(cli.Object{"keys": list}, rows)
		}),
	}
}

func rootKeyState(k *vipkvpb.RootKeyInfo) string {
	var users []string
	if k.NeededBy != "" {
		users = append(users, k.NeededBy)
	}
	for _, job := range k.NeededByBackups {
		users = append(users, "backup "+job)
	}
	if len(users) == 0 {
		return proto.Word(k.State)
	}
	return proto.Word(k.State) + " by " + strings.Join(users, ", ")
}

const rootKeyActivateHelp = `Uses a root key from now on to encrypt the tenants' keys and the
system's records. The keyfiles of all nodes must have this root key; otherwise the command fails
and names the nodes that lack it.

Existing keys and records are encrypted again in the background. All nodes need both root keys
until vipkv cluster root-key list reports the old one as unused. That also takes another run of
each backup job. Paired clusters share their keyfile, so run the command on both.`

func newRootKeyActivate(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "activate ID", Short: "Use another root key from now on", Long: rootKeyActivateHelp,
		Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cl.Admin().ActivateRootKey(c.Context(), args[0]); err != nil {
				return err
			}
			return a.Result(cli.Object{"active": args[0]},
				"root key %s is active; vipkv cluster root-key list tells when "+
					"the old one is unused\n", args[0])
		}),
	}
}
