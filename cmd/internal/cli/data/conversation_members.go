package data

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// firstMessage begins a conversation that `conversation add` makes without --message.
const firstMessage = "conversation created"

const membersAddHelp = `Adds up to 1,000 users to a conversation, all or none. A new member sees the messages
from now on, or with --history all of them. An existing stream can get members too.

If the conversation does not exist, it is created. Its first record is --message, or
"` + firstMessage + `".

A user who is a member already keeps the read cursor, and gets the --read-only and --data of
this command. --if-absent and --if-version keep that from undoing somebody else's change.`

// memberFlags are the options of "conversation add", and of the step "add-member" of a transaction.
type memberFlags struct {
	each              client.Member
	history, ifAbsent bool
	data              string
	conditions        memberConditions
}

func (m *memberFlags) register(f *pflag.FlagSet) {
	f.BoolVar(&m.history, "history", false, "let the users see all earlier messages")
	f.Uint64Var(&m.each.FirstSeq, "first-seq", 0, "let the users see the messages from this number on")
	f.BoolVar(&m.each.ReadOnly, "read-only", false, "the users may not send or edit")
	f.BoolVar(&m.ifAbsent, "if-absent", false, "only if none of the users is a member")
	f.Var(&m.conditions, "if-version", ifMemberVersionHelp)
	f.StringVar(&m.data, "data", "", "up to 256 bytes for the application, such as a role; all members can read it")
}

// members checks the parsed flags, and returns the users as members. It adds the conditions of --if-absent to m.conditions.
func (m *memberFlags) members(f *pflag.FlagSet, users []string) (set []client.Member, err error) {
	each := m.each
	if f.Changed("first-seq") && (m.history || each.FirstSeq == 0) {
		return nil, cli.Usagef("--history is the same as --first-seq 1", "--first-seq must be positive, and cannot be combined with --history")
	}
	if each.Data = []byte(m.data); m.history {
		each.FirstSeq = 1
	}
	for _, each.User = range users {
		if set = append(set, each); m.ifAbsent {
			m.conditions = append(m.conditions, client.MemberCondition{User: each.User})
		}
	}
	return set, nil
}

func newMembersAdd(a *cli.App) *cobra.Command {
	var m memberFlags
	var message string
	c := &cobra.Command{
		Use: "add NAME USER...", Short: "Add members to a conversation, and create it if necessary", Long: membersAddHelp,
		Example: "  vipkv conversation add room/1 ada bob\n  vipkv conversation add room/1 cy --history --message 'cy has joined'",
		Args:    cli.ArgsBetween(2, -1),
		RunE: func(c *cobra.Command, args []string) error {
			users := distinct(args[1:])
			set, err := m.members(c.Flags(), users)
			if err != nil {
				return err
			}
			return changeMembers(c.Context(), a, args[0], users, client.MemberChanges{Set: set, Record: announcement(c, message)}, m.conditions)
		},
	}
	m.register(c.Flags())
	c.Flags().StringVar(&message, "message", "", "append this record in the same step")
	return c
}

func newMembersRemove(a *cli.App) *cobra.Command {
	var message string
	var conditions memberConditions
	c := &cobra.Command{
		Use: "remove NAME USER...", Short: "Remove members from a conversation", Args: cli.ArgsBetween(2, -1),
		Long: "Removes up to 1,000 members, all or none. They lose access at once, and their messages stay.\n" +
			"A user who is not a member is no error.",
		RunE: func(c *cobra.Command, args []string) error {
			users := distinct(args[1:])
			return changeMembers(c.Context(), a, args[0], users, client.MemberChanges{Remove: users, Record: announcement(c, message)}, conditions)
		},
	}
	c.Flags().Var(&conditions, "if-version", ifMemberVersionHelp)
	c.Flags().StringVar(&message, "message", "", "append this record in the same step")
	return c
}

func distinct(users []string) []string { return slices.Compact(slices.Sorted(slices.Values(users))) }

// announcement returns the record of --message, or nil without the flag.
func announcement(c *cobra.Command, message string) *client.Record {
	if !c.Flags().Changed("message") {
		return nil
	}
	return &client.Record{Body: []byte(message)}
}

// changeMembers carries out m, which either adds or removes the users.
func changeMembers(ctx context.Context, a *cli.App, name string, users []string, m client.MemberChanges, conditions memberConditions) error {
	if err := cli.CheckUsers(users...); err != nil {
		return err
	}
	cl, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	head, err := cl.Head(ctx, name)
	switch {
	case err != nil:
		return conversationError(name, err)
	case !head.Exists && len(m.Remove) > 0:
		return noSuchConversation(name)
	case !head.Exists && m.Record == nil:
		m.Record = &client.Record{Body: []byte(firstMessage)}
	case len(m.Remove) > 0:
		m.ExpectEpoch = head.Epoch // so that --message cannot make a deleted stream again
	}
	strangers, err := notMembers(ctx, cl, name, m.Remove)
	if err != nil {
		return conversationError(name, err)
	}
	res, err := conditions.setMembers(ctx, cl, name, m)
	if err != nil {
		return err
	}
	for i := 0; i < len(strangers) && !a.JSON; i++ {
		a.Note("warning: " + cli.Quote([]byte(strangers[i])) + " was not a member")
	}
	document := cli.Object{"users": users, "created": !head.Exists, "seq": res.Seq, "version": res.Version}.WithText("version")
	text := "added " + cli.Plural(len(users), "user") + " to "
	if len(m.Remove) > 0 {
		text, document["not_members"] = "removed "+cli.Plural(len(users)-len(strangers), "user")+" from ", strangers
	} else if !head.Exists {
		text = "added " + cli.Plural(len(users), "user") + " to the new conversation "
	}
	return a.Result(document, "ok, %s%s\n", text, cli.Quote([]byte(name)))
}

// notMembers returns those of the users who are not members, so that a mistyped id does not pass for a removal.
func notMembers(ctx context.Context, cl *client.Client, name string, users []string) ([]string, error) {
	strangers := []string{}
	for _, user := range users {
		_, err := cl.MembersPage(ctx, name, client.MembersOptions{User: user, Limit: 1})
		if _, stranger := errors.AsType[*rpcerr.NotMemberError](err); stranger {
			strangers = append(strangers, user)
		} else if err != nil {
			return nil, err
		}
	}
	return strangers, nil
}

func noSuchConversation(name string) error {
	return cli.Failf(cli.ExitNotFound, "vipkv stream list shows the streams, and vipkv conversation add creates one",
		"conversation %s does not exist", cli.Quote([]byte(name)))
}

func newMembersList(a *cli.App) *cobra.Command {
	var user string
	var limit int
	var states bool
	c := &cobra.Command{
		Use: "members NAME", Short: "List the members of a conversation, and how far each has read", Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if limit < 0 {
				return cli.Usagef("", "--limit is negative")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			var members []client.Member
			var page client.MembersPage
			for o := (&client.MembersOptions{User: user, Limit: 1000, States: states}); o != nil && (limit == 0 || len(members) <= limit); o = page.Next {
				if page, err = cl.MembersPage(c.Context(), args[0], *o); err != nil {
					return conversationError(args[0], err)
				}
				members = append(members, page.Members...)
			}
			if !page.Head.Exists {
				return noSuchConversation(args[0])
			}
			if limit > 0 && len(members) > limit {
				if members = members[:limit]; !c.Flags().Changed("limit") {
					defer a.NoteMore("members")
				}
			}
			return printMembers(a, members, page.Head, states)
		},
	}
	c.Flags().StringVarP(&user, "user", "u", "", "fail unless this user is a member")
	c.Flags().BoolVar(&states, "states", false, "also print the members' private states, which a user's token may not read")
	c.Flags().IntVar(&limit, "limit", 1000, "maximum number of members; 0: no limit")
	return c
}

func printMembers(a *cli.App, members []client.Member, h client.Head, states bool) error {
	list, rows := []cli.Object{}, [][]string{{"USER", "SEES FROM", "READ UP TO", "UNREAD", "MAY", "DATA"}}
	for _, m := range members {
		o, may, data := memberJSON(m), "write", ""
		if o["unread"] = m.Unread(h); m.ReadOnly {
			may = "read"
		}
		if len(m.Data) > 0 {
			data = cli.QuoteValue(m.Data)
		}
		o["version"] = m.Version
		list = append(list, o.WithText("version"))
		rows = append(rows, []string{cli.Quote([]byte(m.User)), cli.U64(m.FirstSeq), cli.U64(m.ReadSeq), cli.U64(m.Unread(h)), may, data})
	}
	if states {
		rows[0] = slices.Insert(rows[0], 5, "STATE")
		for i, m := range members {
			list[i]["state"], rows[i+1] = stateJSON(m.State), slices.Insert(rows[i+1], 5, cmp.Or(stateText(m.State), "-"))
		}
	}
	return a.ResultTable(cli.Object{"members": list, "head": headJSON(h)}, rows)
}

func memberJSON(m client.Member) cli.Object {
	o := cli.Object{"user": m.User, "first_seq": m.FirstSeq, "read_seq": m.ReadSeq, "read_only": m.ReadOnly}.Bytes("data", m.Data)
	if hasState(m.State) {
		o["state"] = stateJSON(m.State)
	}
	return o
}

// describeMemberChange adds a change of a member or a cursor to o, and returns the text that follows the stream's name.
func describeMemberChange(o cli.Object, c client.Change) string {
	m := c.Member
	o["user"] = m.User
	text := cli.Quote([]byte(m.User))
	if c.Kind == client.ChangeCursor {
		o["read_seq"] = m.ReadSeq
		return text + " has read up to " + cli.U64(m.ReadSeq)
	}
	switch o["removed"], o["erased"] = c.Removed, c.Erased; {
	case c.Erased:
		return text + " erased"
	case c.Removed:
		return text + " removed"
	}
	o["first_seq"], o["read_only"] = m.FirstSeq, m.ReadOnly
	if o.Bytes("data", m.Data); m.ReadOnly {
		text += " read-only,"
	}
	return text + " sees from " + cli.U64(m.FirstSeq)
}
