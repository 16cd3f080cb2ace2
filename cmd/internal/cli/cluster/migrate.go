package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/migrate"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const migrateHelp = `Loads all tenants of a stopped cluster of release 0.1.0 into a current
cluster: keys with their expiry, and streams with their numbers. Give the data directories of all
old nodes. They stay unchanged: the old program runs on copies, which need as much space.

The command needs the admin credential of the current cluster. It saves a new credential for each
tenant in the file of --credentials. If it was interrupted, run it again.`

func newMigrate(a *cli.App) *cobra.Command {
	cfg := migrate.Config{Attributes: cli.ChildAttributes(), Progress: a.ShowProgress}
	var credentialsFile string
	c := &cobra.Command{
		Use: "migrate DIR...", Short: "Load the data directories of release 0.1.0 into this cluster", Long: migrateHelp,
		Example: "  vipkv migrate old/node1 old/node2 old/node3 --old-binary ./vipkv-old --old-keyfile old/keyfile \\\n" +
			"    --old-credential @old/admin.credential --credentials tenants.json",
		Args: cli.ArgsBetween(1, -1), Hidden: true,
		RunE: func(c *cobra.Command, args []string) (err error) {
			for _, name := range []string{"old-binary", "old-keyfile", "old-credential", "credentials"} {
				if c.Flag(name).Value.String() == "" {
					return cli.Usagef("vipkv migrate --help has an example", "--%s is missing", name)
				}
			}
			if cfg.OldCredential, err = cli.SecretArgument(cfg.OldCredential); err != nil {
				return err
			}
			creds, err := cli.LoadCredentials(credentialsFile)
			if err != nil {
				return err
			}
			if !c.Flags().Changed("timeout") {
				a.Timeout = time.Minute // a bulk load must survive an election or the restart of a node
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if _, err := cl.Admin().ListNodes(c.Context()); err != nil { // before the copying, which takes long
				return fmt.Errorf("the current cluster: %w", err)
			}
			tenants, rows := []migrate.Tenant{}, [][]string{{"TENANT", "KEYS", "STREAMS", "RECORDS"}}
			cfg.Dirs, cfg.Target = args, cl.Admin()
			cfg.Done = func(t migrate.Tenant) error {
				row := []string{t.Name, cli.U64(t.Keys), cli.U64(t.Streams), cli.U64(t.Records)}
				if t.Before {
					row = []string{t.Name, "migrated before"}
				}
				tenants, rows = append(tenants, t), append(rows, row)
				return cli.SaveCredential(c.Context(), cl, creds, t.Name, t.Before)
			}
			err = migrate.Run(c.Context(), cfg)
			if a.ShowProgress(""); errors.Is(err, engine.ErrLocked) {
				return &cli.Error{Code: cli.ExitDirectory, Hint: "stop all nodes of the old cluster first", Err: err}
			}
			if err != nil {
				return err
			}
			return a.ResultTable(cli.Object{"tenants": tenants}, rows)
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Binary, "old-binary", "", "the program vipkv of release 0.1.0")
	f.StringVar(&cfg.Keyfile, "old-keyfile", "", "the keyfile of the old cluster")
	f.StringVar(&cfg.OldCredential, "old-credential", "", "the admin credential of the old cluster, or @FILE")
	f.StringVar(&credentialsFile, "credentials", "", "file for the tenants' new credentials (JSON, mode 0600)")
	f.StringVar(&cfg.WorkDir, "work-dir", "", "directory for the copies (default: the temporary directory)")
	return c
}
