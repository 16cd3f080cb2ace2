package monitor

import (
	"cmp"
	"encoding/hex"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const debugMVCCHelp = `Shows the stored versions of a key, the newest first, and its lock if it has
one. The command does not wait for transactions, and shows no values. A version is kept for at
least 15 minutes (the "history" setting) after a newer one replaces it.

If a transaction over several ranges wrote the version, TRANSACTION is its start timestamp.
BYTES is the size on the disk. The command needs a credential of the tenant.`

const debugLocksHelp = `Shows the keys and streams that transactions over several ranges have
locked. A lock normally lasts for milliseconds. The command needs a credential of the tenant.

If a lock still exists after the time UNTIL, the node that was committing the transaction has
failed. The next read or write of the key or stream then finishes or aborts the transaction.
PRIMARY is the key or stream that records whether the transaction has committed.

A transaction that keeps losing conflicts gets a turn, which blocks writes to all that it reads.
Turns have a table of their own, with the address of the client, the time for which the transaction
has blocked writes, and the number of attempts that it has held back.

The command does not show the locks of the step "lock" in vipkv txn.`

func newDebug(a *cli.App) *cobra.Command {
	return cli.NewGroup("debug", "Show versions of keys and locks of transactions, or collect a bundle for support",
		newDebugMVCC(a), newDebugLocks(a), newDebugBundle(a))
}

func newDebugMVCC(a *cli.App) *cobra.Command {
	var enc cli.Codec
	var before uint64
	c := &cobra.Command{
		Use: "mvcc KEY", Short: "Show the stored versions of a key", Long: debugMVCCHelp,
		Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			key, err := enc.Decode("key", args[0])
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			page, err := cl.Versions(c.Context(), key, before)
			if err == nil && page.Lock == nil && len(page.Versions) == 0 {
				err = client.ErrNotFound
			}
			if err != nil {
				return cli.KeyError(key, err)
			}
			return printVersions(a, page)
		},
	}
	c.Flags().BoolVar(&enc.Hex, "hex", false, "the key is hexadecimal")
	c.Flags().Var(input.TimestampFlag(&before), "before", "show only versions that are older than this version or time")
	return c
}

func printVersions(a *cli.App, page *vipkvpb.VersionsResponse) error {
	rows := [][]string{{"VERSION", "TIME", "KIND", "BYTES", "EXPIRES", "TRANSACTION", "REQUEST ID"}}
	list := []cli.Object{}
	for _, v := range page.Versions {
		kind, transaction, id := "put", "-", hex.EncodeToString(v.RequestId)
		if v.Deleted {
			kind = "delete"
		}
		if v.Transaction != 0 {
			transaction = cli.U64(v.Transaction)
		}
		rows = append(rows, []string{cli.U64(v.Version), cli.TimeText(proto.Timestamp(v.Version).Physical()),
			kind, cli.U64(uint64(v.Bytes)), cli.TimeText(v.ExpiresMs), transaction, cmp.Or(id, "-")})
		list = append(list, cli.Object{"version": v.Version, "deleted": v.Deleted, "bytes": v.Bytes,
			"expires_ms": v.ExpiresMs, "transaction": v.Transaction, "request_id": id}.WithText("version", "transaction"))
	}
	if a.JSON {
		return a.PrintJSON(cli.Object{"lock": lockJSON(page.Lock), "versions": list, "more": page.More})
	}
	if l := page.Lock; l != nil {
		err := a.Printf("locked by transaction %d until %s; its primary is %s\n",
			l.Transaction, cli.TimeText(l.UntilMs), lockableText(l.Primary))
		if err != nil {
			return err
		}
	}
	if page.More {
		defer a.Note("more versions follow: --before " + rows[len(rows)-1][0] + " shows them")
	}
	return a.Table(rows)
}

func newDebugLocks(a *cli.App) *cobra.Command {
	var limit uint
	c := &cobra.Command{
		Use: "locks", Short: "Show the keys and streams that transactions have locked",
		Long: debugLocksHelp, Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			rows, list, more := [][]string{{"LOCKED", "TRANSACTION", "UNTIL", "PRIMARY"}}, []cli.Object{}, false
			for l, err := range cl.Locks(c.Context()) {
				if err != nil {
					return err
				}
				if more = limit > 0 && uint(len(list)) == limit; more {
					break
				}
				list, rows = append(list, lockJSON(l)), append(rows, []string{
					lockableText(l.On), cli.U64(l.Transaction), cli.TimeText(l.UntilMs), lockableText(l.Primary)})
			}
			turns, err := cl.Turns(c.Context())
			if err != nil {
				return err
			}
			if limit > 0 && uint(len(turns)) > limit {
				turns, more = turns[:limit], true
			}
			switch {
			case a.JSON:
				return a.PrintJSON(cli.Object{"locks": list, "turns": turnsJSON(turns), "more": more})
			case len(list)+len(turns) == 0:
				return a.Printf("no locks\n")
			case more:
				defer a.NoteMore("locks")
			}
			switch {
			case len(turns) == 0:
				return a.Table(rows)
			case len(list) == 0:
				return a.Table(turnRows(turns))
			}
			return cmp.Or(a.Table(turnRows(turns)), a.Printf("\n"), a.Table(rows))
		}),
	}
	c.Flags().UintVar(&limit, "limit", 100, "maximum number of locks; 0: no limit")
	return c
}

func lockJSON(l *vipkvpb.Lock) cli.Object {
	if l == nil {
		return nil
	}
	o := cli.Object{"transaction": l.Transaction, "until_ms": l.UntilMs}
	if l.On.GetUser() != "" {
		o["user"], o["left"] = l.On.User, l.On.Left
	}
	return o.WithText("transaction").
		Bytes(lockableKind(l.On), l.On.GetName()).
		Bytes("primary_"+lockableKind(l.Primary), l.Primary.GetName())
}

// lockableKind returns the kind of the locked object: "key" or "stream".
func lockableKind(l *vipkvpb.Lockable) string {
	if l.GetStream() {
		return "stream"
	}
	return "key"
}

func lockableText(l *vipkvpb.Lockable) string {
	text := lockableKind(l) + " " + cli.Quote(l.GetName())
	switch {
	case l.GetLeft():
		return text + " as left by " + cli.Quote([]byte(l.User))
	case l.GetUser() != "":
		return text + " as joined by " + cli.Quote([]byte(l.User))
	}
	return text
}
