package monitor

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/bundle"
	"github.com/vipkv/vipkv/kv/operate/doctor"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const debugBundleHelp = `Writes the state of the cluster to a zip file, for a bug report or for support. It needs
the admin or a viewer's credential, and collects what it can if nodes are down.

The file holds no secret, and none of the tenants' keys, names of streams or values: the bounds of
ranges are hashed. It does hold the names of tenants and the addresses of nodes.

  vipkv debug bundle
  vipkv debug bundle incident.zip`

func newDebugBundle(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "bundle [FILE]", Short: "Write the state of the cluster to a zip file, without keys, values or secrets",
		Long: debugBundleHelp, Args: cli.ArgsBetween(0, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			file := time.Now().UTC().Format("vipkv-bundle-20060102-150405.zip")
			if len(args) == 1 {
				file = args[0]
			}
			var contents *bundle.Contents
			err := writeNewFile(file, func(f *os.File) (err error) {
				defer a.ShowProgress("")
				report := doctor.NewReport()
				if err := checkCluster(c.Context(), a, report, doctor.Member{}); err != nil {
					return err
				}
				onNode := func(ctx context.Context, n *vipkvpb.Node, ask func(*client.Admin) error) error {
					return askNode(ctx, a, n, ask)
				}
				contents, err = bundle.Write(c.Context(), f, bundle.Config{Admin: cl.Admin(), OnNode: onNode,
					Doctor: report, Version: a.Version,
					Progress: func(done, total int) { a.ShowProgress(fmt.Sprintf("%d of %d files", done, total)) }})
				return err
			})
			if err != nil {
				return err
			}
			for _, name := range slices.Sorted(maps.Keys(contents.Missing)) {
				if !a.JSON {
					a.Note(name + " is missing: " + contents.Missing[name])
				}
			}
			return a.Result(cli.Object{"file": file, "files": contents.Files, "missing": contents.Missing},
				"wrote %s: %d files, %d missing\n", file, len(contents.Files), len(contents.Missing))
		}),
	}
}
