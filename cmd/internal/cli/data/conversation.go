package data

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

func newConversation(a *cli.App) *cobra.Command {
	c := cli.NewGroup("conversation", "Send messages in streams that have members, and read users' inboxes",
		newMembersAdd(a), newMembersRemove(a), newMembersList(a), cli.WithEpoch(newSend(a)), cli.WithEpoch(newHistory(a)),
		cli.WithEpoch(newMarkRead(a)), newState(a), cli.WithEpoch(newSetState(a)),
		cli.WithEpoch(newEdit(a)), cli.WithEpoch(newRecall(a)), cli.WithEpoch(newAnnotate(a)), newInbox(a), newEraseUser(a))
	c.SuggestFor = []string{"send", "inbox", "chat", "members"}
	c.Long = "A conversation is a stream with members. Each member has a read cursor, and each user has an\n" +
		"inbox. With a tenant's credential, --user names the user to act for. With a user's token\n" +
		"(vipkv token sign --user), --user can be left out."
	c.Example = "  vipkv conversation add room/1 ada bob\n  vipkv conversation send room/1 hello --user ada\n" +
		"  vipkv conversation inbox --user bob\n  vipkv conversation history room/1 --user bob\n" +
		"  vipkv conversation read room/1 --user bob"
	return c
}

// actingUser is the flag --user.
type actingUser struct{ name string }

func (u *actingUser) register(c *cobra.Command) {
	c.Flags().StringVarP(&u.name, "user", "u", "", "the user to act for (default: the user of the token in --credential)")
}

// open checks the flag, and makes a client.
func (u *actingUser) open(a *cli.App, c *cobra.Command) (*client.Client, error) {
	if c.Flags().Changed("user") {
		if err := cli.CheckUsers(u.name); err != nil {
			return nil, err
		}
	} else if text, err := a.ResolveCredential(); err == nil && !credential.IsToken(text) {
		return nil, cli.Usagef("only a user's token (vipkv token sign --user) needs no --user", "--user is missing")
	}
	return a.Open(c.Context())
}

// conversationError adds the conversation's name to the message of an error.
func conversationError(name string, err error) error {
	return fmt.Errorf("conversation %s: %w", cli.Quote([]byte(name)), err)
}

// withHint gives an error of type E a hint that fits the command better than the usual one.
func withHint[E error](err error, hint string) error {
	_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
	if _, matches := errors.AsType[E](err); !matches || ambiguous || cli.IsOtherEpoch(err) {
		return err
	}
	code, _ := cli.Explain(err)
	return &cli.Error{Code: code, Hint: hint, Err: err}
}
