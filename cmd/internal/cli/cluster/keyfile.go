package cluster

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/encryption"
)

func newKeyfile(a *cli.App) *cobra.Command {
	return cli.NewGroup("keyfile", "Create and change the file with the cluster's root keys",
		newKeyfileCreate(a), newKeyfileShow(a), newKeyfileAdd(a), newKeyfileRemove(a))
}

func newKeyfileCreate(a *cli.App) *cobra.Command {
	var ifMissing bool
	c := &cobra.Command{
		Use: "create FILE", Short: "Create a keyfile with a new root key", Args: cli.ArgsBetween(1, 1),
		Long: "Creates a file (mode 0600) with a new root key. Each node of a cluster needs a copy of\n" +
			"the same file, outside of its data directory. Keep another copy in a safe place: without\n" +
			"the keyfile, the stored data cannot be read.",
		RunE: func(_ *cobra.Command, args []string) error {
			err := encryption.CreateKeyfile(args[0])
			if errors.Is(err, os.ErrExist) && ifMissing {
				if _, err := encryption.LoadKeyfile(args[0]); err != nil {
					return err
				}
				return a.Result(cli.Object{"keyfile": args[0]}, "%s exists, and is unchanged\n", args[0])
			}
			if errors.Is(err, os.ErrExist) {
				return &cli.Error{Code: cli.ExitConflict, Hint: "choose another name; a keyfile is never replaced", Err: err}
			}
			if err != nil {
				return err
			}
			return a.Result(cli.Object{"keyfile": args[0]}, "made %s; keep a copy in a safe place\n", args[0])
		},
	}
	c.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed without a change if FILE is a keyfile already")
	return c
}

func newKeyfileShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show FILE", Short: "List the root keys in a keyfile, without their secrets",
		Args: cli.ArgsBetween(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			k, err := encryption.LoadKeyfile(args[0])
			if err != nil {
				return err
			}
			rows, list := [][]string{{"ID", "FINGERPRINT"}}, []cli.Object{}
			for _, key := range k.RootKeys() {
				rows = append(rows, []string{key.ID, key.Fingerprint})
				list = append(list, cli.Object{"id": key.ID, "fingerprint": key.Fingerprint})
			}
			return a.ResultTable(cli.Object{"keys": list}, rows)
		},
	}
}

const keyfileAddHelp = `Adds a new root key to a keyfile and keeps the old one. Run the command
as the owner of the file.

To replace a root key, for instance because a machine was stolen:

  1. On one machine, run vipkv keyfile add FILE. Copy the file to all nodes, and restart the
     nodes one after the other.
  2. Run vipkv cluster root-key activate ID with the id of the new key. Wait until vipkv cluster
     root-key list reports the old key as unused.
  3. On one machine, run vipkv keyfile remove FILE ID with the id of the old key. Copy the file
     to all nodes, and restart the nodes one after the other.

Keep the old keyfile as long as you keep earlier backups or copies of data directories.`

// keyfileHint is printed after a change of the keyfile. It gives the user's next step.
const keyfileHint = "copy the file to all nodes and restart them one after the other\n"

func newKeyfileAdd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "add FILE", Short: "Add a new root key to a keyfile", Long: keyfileAddHelp,
		Args: cli.ArgsBetween(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			key, err := encryption.AddRootKey(args[0])
			if err != nil {
				return err
			}
			return a.Result(cli.Object{"id": key.ID, "fingerprint": key.Fingerprint},
				"added root key %s; %s", key.ID, keyfileHint)
		},
	}
}

func newKeyfileRemove(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "remove FILE ID", Short: "Remove a root key from a keyfile", Args: cli.ArgsBetween(2, 2),
		Long: "Removes a root key from a keyfile. First check that vipkv cluster root-key list reports\n" +
			"the key as unused. A node refuses to start if a needed root key is missing. Run the\n" +
			"command as the owner of the file.",
		RunE: func(_ *cobra.Command, args []string) error {
			if err := encryption.RemoveRootKey(args[0], args[1]); err != nil {
				return err
			}
			return a.Result(cli.Object{"removed": args[1]}, "removed root key %s; %s", args[1], keyfileHint)
		},
	}
}
