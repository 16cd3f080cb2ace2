package data

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/erasures"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const eraseUserHelp = `Removes a user from all conversations, and permanently deletes the text, the sender and
the client id of every message that the user has sent, also in conversations that the user
has left. Restores from later backups leave them out too.

It does not touch keys, or records that were appended without a sender. If it is interrupted,
run it again.

A restore, a recovery, a promotion or an import can undo an erasure. So keep a list for each
tenant with --log, and afterwards replay all of it with --replay. That spares what a user has
written since the erasure. The list is a CSV file with lines such as ` + erasureLine + `.
--log adds the erasure's position in the tenant's history. A replay erases only what provably
precedes it, and names the users who have other data. Lines without a position need
--trust-times. Messages that were imported after the erasure need --trust-all-times.

With --tenant and the admin credential, it also works before vipkv cluster recover confirm.`

const erasureLine = "bob,2026-12-27T09:29:34Z"

// refusedShownMax is the number of refused lines that an error names.
const refusedShownMax = 10

// sparedShownMax is the number of users with newer data that a replay names without --json.
const sparedShownMax = 20

// eraseCall is one run of erase-user.
type eraseCall struct {
	*cli.App
	tenant, logFile, replayFile string
	asAdmin, yes                bool
	trustTimes, trustAllTimes   bool
}

func newEraseUser(a *cli.App) *cobra.Command {
	e := &eraseCall{App: a}
	c := &cobra.Command{
		Use: "erase-user USER|--replay FILE", Short: "Erase a user's memberships and messages permanently (GDPR)", Long: eraseUserHelp,
		Example: "  vipkv conversation erase-user bob --log erased.csv\n  vipkv conversation erase-user --replay erased.csv --tenant shop",
		Args:    cli.ArgsBetween(0, 1),
		RunE: func(c *cobra.Command, args []string) error {
			e.asAdmin = c.Flags().Changed("tenant")
			switch logs, replays := c.Flags().Changed("log"), c.Flags().Changed("replay"); {
			case replays == (len(args) == 1):
				return cli.Usagef("usage: "+c.UseLine(), "give either a user or --replay")
			case logs && replays:
				return cli.Usagef("", "--log needs a user, and does not go with --replay")
			case e.trustTimes && !replays:
				return cli.Usagef("", "--trust-times needs --replay")
			case e.trustAllTimes && !replays:
				return cli.Usagef("", "--trust-all-times needs --replay")
			case logs && (e.logFile == "" || e.logFile == "-") || replays && e.replayFile == "":
				return cli.Usagef("", "the list of erased users needs the name of a file")
			case replays:
				return e.replay(c.Context())
			}
			return e.eraseOne(c.Context(), args[0])
		},
	}
	c.Flags().BoolVar(&e.yes, "yes", false, "erase without confirmation")
	c.Flags().StringVar(&e.tenant, "tenant", "", "as an administrator: the tenant of the user")
	c.Flags().StringVar(&e.logFile, "log", "", "add the user, and the time and position of the erasure, to this file")
	c.Flags().StringVar(&e.replayFile, "replay", "", "repeat the erasures in this file, but spare newer data; - reads standard input")
	c.Flags().BoolVar(&e.trustTimes, "trust-times", false, "also replay lines without a position; a time that is too late erases newer data")
	c.Flags().BoolVar(&e.trustAllTimes, "trust-all-times", false, "like --trust-times, but lines with a position erase by their times too")
	return c
}

func erasedText(e client.Erased) string {
	return cli.Plural(int(e.Records), "message") + " in " + cli.Plural(int(e.Conversations), "conversation")
}

func (e *eraseCall) eraseOne(ctx context.Context, user string) error {
	if err := cli.CheckUsers(user); err != nil {
		return err
	}
	cl, err := e.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	shown := cli.Quote([]byte(user))
	question := "This permanently deletes all messages and memberships of the user " + shown + ".\nType the user's id to confirm: "
	if !e.yes && e.Ask(ctx, question) != user {
		return cli.Usagef("type the id exactly, or give --yes", "user %s was not erased: the id was not confirmed", shown)
	}
	var log *erasures.Log
	if e.logFile != "" {
		if log, err = erasures.OpenLog(e.logFile, user); err != nil {
			return fmt.Errorf("user %s was not erased: %w", shown, err)
		}
		defer log.Close()
	}
	done, receipt, err := e.erase(ctx, cl, user)
	if err != nil {
		return e.failed(fmt.Errorf("user %s: %w", shown, err), done)
	}
	result := cli.Object{"user": user, "conversations": done.Conversations, "records": done.Records}
	at, now := receipt.Time, time.Now()
	if receipt.Position != "" {
		result["position"] = receipt.Position
		if at.Sub(now) > time.Second { // all nodes' clocks may be ahead, and the earlier time erases less if it is trusted
			at = now
		}
	}
	if !at.IsZero() {
		result["erased_at"] = erasures.FormatTime(at)
	} else if at = now; log != nil {
		e.Note("warning: the node is too old to say the time of the erasure, so the list gets that of this machine")
	}
	if log != nil {
		if err := log.Add(at, receipt.Position); err != nil {
			return cli.Failf(cli.ExitOther, "add the user to the list, followed by "+erasures.FormatTime(at)+","+receipt.Position,
				"user %s is erased, but not logged: %w", shown, err)
		}
	}
	if done == (client.Erased{}) {
		return e.Result(result, "ok, user %s has no memberships and no messages\n", shown)
	}
	return e.Result(result, "ok, user %s is erased: %s\n", shown, erasedText(done))
}

func (e *eraseCall) erase(ctx context.Context, cl *client.Client, user string) (done client.Erased, receipt client.EraseReceipt, err error) {
	defer e.ShowProgress("")
	o := client.EraseOptions{
		Progress: func(sum client.Erased) { e.ShowProgress("erased " + erasedText(sum)) },
		Done:     func(r client.EraseReceipt) { receipt = r },
	}
	if e.asAdmin {
		done, err = cl.Admin().EraseUser(ctx, e.tenant, user, o)
	} else {
		done, err = cl.EraseUser(ctx, user, o)
	}
	return done, receipt, err
}

// failed adds to an error what to do next.
func (e *eraseCall) failed(err error, done client.Erased) error {
	code, hint := cli.Explain(err)
	_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
	_, inactive := errors.AsType[*rpcerr.TenantStateError](err)
	switch {
	case ambiguous || done != (client.Erased{}):
		hint = "the user may be erased in part; run the command again"
	case inactive && !e.asAdmin:
		hint = "until a recovery is confirmed, give --tenant NAME and the admin credential"
	}
	return cli.Failf(code, hint, "%w", err)
}

func (e *eraseCall) readList() ([][]erasures.Entry, error) {
	in := e.In
	if e.replayFile != "-" {
		f, err := os.Open(e.replayFile)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	} else if !e.yes {
		return nil, cli.Usagef("", "--replay - needs --yes")
	}
	entries, err := erasures.Read(in)
	if err != nil {
		return nil, cli.Usagef("each line must be like "+erasureLine+", or as --log has written it", "nobody was erased: %s: %v", e.replayFile, err)
	}
	if len(entries) == 0 && !e.JSON {
		e.Note("warning: the list has no users")
	}
	return entries, nil
}

func (e *eraseCall) replay(ctx context.Context) error {
	entries, err := e.readList()
	if err != nil {
		return err
	}
	cl, err := e.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	users := cli.Plural(len(entries), "user")
	if !e.yes && !e.Confirm(ctx, "Permanently delete what "+users+" had written before the erasures in "+e.replayFile+"?") {
		return cli.Usagef("answer yes, or give --yes", "nobody was erased")
	}
	erase := cl.EraseUserBefore
	if e.asAdmin {
		erase = func(ctx context.Context, user string, before time.Time, o client.EraseOptions) (client.Erased, error) {
			return cl.Admin().EraseUserBefore(ctx, e.tenant, user, before, o)
		}
	}
	trust := erasures.TrustNone
	if e.trustAllTimes {
		trust = erasures.TrustAll
	} else if e.trustTimes {
		trust = erasures.TrustBare
	}
	done, err := erasures.Replay(ctx, entries, trust, erase, func(r erasures.Result) {
		e.ShowProgress(fmt.Sprintf("%s%d of %s", cli.ProgressBar(uint64(r.Users), uint64(len(entries))), r.Users, users))
	})
	if e.ShowProgress(""); err != nil {
		return e.failed(fmt.Errorf("replayed %d of %s: %w", done.Users, users, err), done.Erased)
	}
	if len(done.Refused) > 0 {
		return e.refused(done, users)
	}
	return e.Result(cli.Object{"users": done.Users, "conversations": done.Conversations, "records": done.Records, "spared": done.Spared},
		"ok, replayed %s: erased %s\n%s", users, erasedText(done.Erased), sparedText(done.Spared))
}

// refused returns the error of a replay that has left lines out. A time that lies in the future shows only until it has
// passed, so the error names the first such lines, with the cluster's time, and counts the others.
func (e *eraseCall) refused(done erasures.Result, users string) error {
	var reasons, hints []string
	bare, unnamed := 0, 0 // lines without a position, and other lines that are not named
	for _, r := range done.Refused {
		if errors.Is(r.Err, erasures.ErrNoPosition) {
			if bare++; bare > 1 {
				continue
			}
		} else if len(reasons) >= refusedShownMax {
			unnamed++
			continue
		}
		reasons = append(reasons, fmt.Sprintf("line %d, user %q: %v", r.Line, r.User, r.Err))
	}
	if unnamed > 0 {
		reasons = append(reasons, "and "+cli.Plural(unnamed, "more line")+" with a wrong time")
	}
	if bare < len(done.Refused) {
		hints = append(hints, "replace each wrong time by the erasure's true time or an earlier one, and run the command again; "+
			"do not wait until it has passed, because a replay may then erase what the user writes meanwhile")
	}
	if bare > 0 {
		hints = append(hints, "to replay "+cli.Plural(bare, "line")+" without a position, "+
			"check that no time is later than its erasure by this cluster's clock, and give --trust-times")
	}
	if !e.JSON {
		for line := range strings.Lines(sparedText(done.Spared)) {
			e.Note(strings.TrimSpace(line))
		}
	}
	return cli.Failf(cli.ExitUsage, strings.Join(hints, "; "), "replayed %d of %s: %s", done.Users, users, strings.Join(reasons, "; "))
}

func sparedText(users []string) string {
	if len(users) == 0 {
		return ""
	}
	text := "kept data that may be newer, of " + cli.Plural(len(users), "user") + ":"
	for _, user := range users[:min(len(users), sparedShownMax)] {
		text += " " + cli.Quote([]byte(user))
	}
	if len(users) > sparedShownMax {
		text += " ... (--json names all)"
	}
	return text + "\nif one of them has not signed up again, erase that user anew\n"
}
