package data

import (
	"encoding/hex"
	"errors"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const sendHelp = `Appends a message, and raises the sender's read cursor to it. Without TEXT, the message is read
from standard input.

If a user sends a message again with the same --client-id within 10 minutes, it is not appended
twice. --remember extends that time to up to 7 days; give it with every attempt.

--thread SEQ makes the message a reply to message SEQ. A reply is quiet, unless you add
--quiet=false to show it in the room too. A quiet message counts in no badge, and is no preview.
With --quiet or --keep-cursor, the cursor moves only if the sender had no unread message.

The inboxes of the members in --mention count the message as a mention, and those of the members
in --follower count it as a reply. Users who are not members are skipped.`

// seqFlag is the value of a flag that names a message. It is 0 only if the flag is absent.
type seqFlag uint64

func (*seqFlag) Type() string     { return "SEQ" }
func (f *seqFlag) String() string { return strconv.FormatUint(uint64(*f), 10) }

func (f *seqFlag) Set(text string) error {
	seq, err := strconv.ParseUint(text, 10, 63)
	if err != nil || seq == 0 {
		return errors.New("it must be the number of a message, from 1 on")
	}
	*f = seqFlag(seq)
	return nil
}

// sendFlags are the options of "conversation send", and of the step "send" of a transaction.
type sendFlags struct {
	record  client.Record
	options client.SendOptions
	notify  client.Notify
	root    seqFlag
	lastSeq uint64
}

func (s *sendFlags) register(f *pflag.FlagSet) {
	f.StringVar(&s.record.ClientID, "client-id", "", "identifies the message among those of this user")
	f.DurationVar(&s.options.Remember, "remember", 0, "recognise the client id for this long, from 10m to 7d")
	f.StringArrayVar(&s.record.Labels, "label", nil, "a label of up to 64 bytes, by which history can filter; may be given four times, --thread included")
	f.Var(&s.root, "thread", "reply to the message with this number")
	f.BoolVar(&s.record.Quiet, "quiet", false, "keep the message out of badges and previews (default: with --thread)")
	f.BoolVar(&s.options.KeepCursor, "keep-cursor", false, "do not mark the sender's unread messages as read")
	f.Uint64Var(&s.lastSeq, "expect-last-seq", 0, "send only if the conversation's last message has this number")
	f.StringArrayVar(&s.notify.Mentioned, "mention", nil, "notify this `user` of a mention; may be given 50 times")
	f.StringArrayVar(&s.notify.Followers, "follower", nil, "with --thread: notify this `user` of the reply; may be given 50 times")
}

// finish checks the parsed flags, and completes record and options.
func (s *sendFlags) finish(f *pflag.FlagSet) error {
	if f.Changed("remember") && (s.record.ClientID == "" || s.options.Remember <= 0) {
		return cli.Usagef("for example --client-id m-17 --remember 7d", "--remember needs --client-id, and 10m to 7d")
	}
	if s.root != 0 {
		s.record.Labels = append(s.record.Labels, client.ThreadLabel(uint64(s.root)))
		s.record.Quiet = s.record.Quiet || !f.Changed("quiet")
	}
	if err := label.Check("labels", s.record.Labels...); err != nil {
		return cli.Usagef("", "%s", cli.MessageOf(err))
	}
	if len(s.notify.Followers) > 0 && s.record.Root() == 0 {
		return cli.Usagef("--mention notifies a member outside a thread", "--follower needs --thread")
	}
	if f.Changed("expect-last-seq") {
		s.options.ExpectLastSeq = &s.lastSeq
	}
	notified := slices.Concat(s.notify.Mentioned, s.notify.Followers)
	if len(notified) > 0 {
		s.options.Notify = &client.Notify{Mentioned: distinct(s.notify.Mentioned), Followers: distinct(s.notify.Followers)}
	}
	return cli.CheckUsers(notified...)
}

// conflictHint says what may have caused a StreamConflictError of this send.
func (s *sendFlags) conflictHint() string {
	if s.options.ExpectLastSeq == nil && s.record.Root() == 0 {
		return "give each message its own --client-id"
	}
	hint := "vipkv stream head shows the number of the last message"
	if s.record.ClientID != "" {
		hint += ", and each message needs its own --client-id"
	}
	return hint
}

func newSend(a *cli.App) *cobra.Command {
	var user actingUser
	var s sendFlags
	c := &cobra.Command{
		Use: "send NAME [TEXT|-] --user USER", Short: "Send a message as a member", Long: sendHelp, Args: cli.ArgsBetween(1, 2),
		Example: "  vipkv conversation send room/1 'lunch, @bob?' --user ada --label poll --mention bob\n" +
			"  vipkv conversation send room/1 noodles --user bob --thread 2 --follower ada",
		RunE: func(c *cobra.Command, args []string) error {
			if err := s.finish(c.Flags()); err != nil {
				return err
			}
			if c.Flags().Changed("expect-epoch") && s.options.ExpectLastSeq == nil && s.record.Root() == 0 {
				return cli.Usagef("", "--expect-epoch needs --thread or --expect-last-seq")
			}
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			if s.record.Body, err = textArgument(a, args, 1); err != nil {
				return err
			}
			sent, err := cli.InEpoch(c, cl, args).Send(c.Context(), args[0], user.name, s.record, s.options)
			if err != nil {
				err = cli.WriteError(withHint[*rpcerr.StreamConflictError](err, s.conflictHint()), s.options.ExpectLastSeq != nil)
				return conversationError(args[0], err)
			}
			if sent.Duplicate {
				return a.Result(sentJSON(sent), "sent before: message %d\n", sent.Seq)
			}
			return a.Result(sentJSON(sent), "ok, message %d\n", sent.Seq)
		},
	}
	user.register(c)
	s.register(c.Flags())
	return c
}

func sentJSON(s client.Sent) cli.Object {
	return cli.Object{"seq": s.Seq, "duplicate": s.Duplicate, "epoch": hex.EncodeToString(s.Epoch), "version": s.Version}.WithText("version")
}
