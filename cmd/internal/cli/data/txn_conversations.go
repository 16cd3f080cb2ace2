package data

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// cutOptions sets the flags at the start of a step's text, and returns the rest. Options come first, so that no body is taken for one.
func cutOptions(f *pflag.FlagSet, text string) (rest string, err error) {
	for strings.HasPrefix(text, "--") {
		end := strings.IndexAny(text+" ", "= ")
		name, value := text[2:end], ""
		flag := f.Lookup(name)
		switch text = text[end:]; {
		case flag == nil:
			return "", fmt.Errorf("unknown option %.40q", "--"+name)
		case flag.NoOptDefVal != "" && !strings.HasPrefix(text, "="):
			value, text = flag.NoOptDefVal, strings.TrimPrefix(text, " ")
		case text == "":
			return "", fmt.Errorf("--%s needs a value", name)
		default:
			if value, text, err = cutWord(text[1:]); err != nil {
				return "", err
			}
		}
		if err := f.Set(name, value); err != nil {
			return "", err
		}
	}
	return text, nil
}

// cutWord is cutKey, but it also takes the space that must follow unless the text ends.
func cutWord(text string) (word, rest string, err error) {
	if word, rest, err = cutKey(text); err == nil && rest != "" && rest[0] != ' ' {
		err = errors.New("a space must follow a closing quote")
	}
	return word, strings.TrimPrefix(rest, " "), err
}

// cutStreamAndUser returns the two words that follow a step's options, and the rest.
func cutStreamAndUser(f *pflag.FlagSet, text string) (stream, user, rest string, err error) {
	if text, err = cutOptions(f, text); err != nil {
		return "", "", "", err
	}
	if stream, text, err = cutWord(text); err != nil {
		return "", "", "", err
	}
	if user, rest, err = cutUser(text); err == nil && stream == "" {
		err = errors.New("the name of the conversation is empty")
	}
	return stream, user, rest, err
}

func cutUser(text string) (user, rest string, err error) {
	if text == "" {
		return "", "", errors.New("the step needs a conversation and a user")
	} else if strings.HasPrefix(text, "--") {
		return "", "", errors.New("options must come before the name of the conversation")
	} else if user, rest, err = cutWord(text); err != nil {
		return "", "", err
	}
	return user, rest, cli.CheckUsers(user)
}

// parseSend parses the text after the verb "send".
func parseSend(text string) (*client.Send, error) {
	f := pflag.NewFlagSet("send", pflag.ContinueOnError)
	var s sendFlags
	var conditions memberConditions
	s.register(f)
	f.Var(&conditions, "if-version", ifMemberVersionHelp)
	stream, user, body, err := cutStreamAndUser(f, text)
	if err != nil {
		return nil, err
	} else if body == "" {
		return nil, errors.New("send takes a conversation, a user and a body")
	} else if err := s.finish(f); err != nil {
		return nil, err
	}
	s.record.Body = []byte(body)
	return &client.Send{Stream: stream, User: user, Record: s.record, Options: s.options, Conditions: conditions}, nil
}

// parseMemberChange parses the text after the verb "add-member", or else after "remove-member".
func parseMemberChange(text string, adds bool) (*client.SetMembers, error) {
	f := pflag.NewFlagSet("members", pflag.ContinueOnError)
	var m memberFlags
	if adds {
		m.register(f)
	} else {
		f.Var(&m.conditions, "if-version", ifMemberVersionHelp)
	}
	stream, user, rest, err := cutStreamAndUser(f, text)
	users := []string{user}
	for err == nil && strings.TrimSpace(rest) != "" {
		user, rest, err = cutUser(strings.TrimLeft(rest, " "))
		users = append(users, user)
	}
	if err != nil {
		return nil, err
	}
	change := &client.SetMembers{Stream: stream}
	if adds {
		change.Changes.Set, err = m.members(f, distinct(users))
	} else {
		change.Changes.Remove = distinct(users)
	}
	change.Conditions = m.conditions
	return change, err
}

// setMembers adds a change of members to tx. A commit has one change for each conversation, so it joins an earlier one.
func setMembers(tx *client.Tx, c *client.SetMembers) {
	i := slices.IndexFunc(tx.MemberChanges, func(m client.SetMembers) bool { return m.Stream == c.Stream })
	if i < 0 {
		i = len(tx.MemberChanges)
		tx.SetMembers(c.Stream, client.MemberChanges{})
	}
	m := &tx.MemberChanges[i]
	m.Changes.Set, m.Changes.Remove = append(m.Changes.Set, c.Changes.Set...), append(m.Changes.Remove, c.Changes.Remove...)
	m.Conditions = append(m.Conditions, c.Conditions...)
}

// conversationWrites are the sends and the changes of members of a transaction.
type conversationWrites struct {
	sends   []client.Send
	changes []client.SetMembers
}

// explain replaces the hints that speak only of keys and streams.
func (c conversationWrites) explain(err error) error {
	if slices.ContainsFunc(c.sends, func(s client.Send) bool { return len(s.Conditions) > 0 }) ||
		slices.ContainsFunc(c.changes, func(m client.SetMembers) bool { return len(m.Conditions) > 0 }) {
		err = withHint[*rpcerr.ConditionFailedError](err, "nothing was written; vipkv conversation members --json shows each member's version_text")
	}
	if len(c.changes) > 0 {
		err = withHint[*rpcerr.StreamConflictError](err,
			`nothing was written; a new conversation needs a step "send", and vipkv stream head shows the last number of an existing one`)
	}
	return err
}

// addJSON adds the outcomes to the document of a commit.
func (c conversationWrites) addJSON(out cli.Object, w client.Written) {
	var sent, changed []cli.Object
	for i, s := range w.Sent {
		sent = append(sent, sentJSON(s).Bytes("stream", []byte(c.sends[i].Stream)))
		out["sent"] = sent
	}
	for i, m := range w.MembersChanged {
		change := c.changes[i]
		o := cli.Object{"added": len(change.Changes.Set), "removed": len(change.Changes.Remove), "version": m.Version}
		changed = append(changed, o.WithText("version").Bytes("stream", []byte(change.Stream)))
		out["members_changed"] = changed
	}
}

func (c conversationWrites) print(a *cli.App, w client.Written) error {
	var out strings.Builder
	for _, m := range c.changes[:len(w.MembersChanged)] {
		fmt.Fprintf(&out, "conversation %s: added %s, removed %d\n", cli.Quote([]byte(m.Stream)), cli.Plural(len(m.Changes.Set), "user"), len(m.Changes.Remove))
	}
	for i, s := range w.Sent {
		text := "message"
		if s.Duplicate {
			text = "sent before: message"
		}
		fmt.Fprintf(&out, "conversation %s: %s %d\n", cli.Quote([]byte(c.sends[i].Stream)), text, s.Seq)
	}
	return a.Printf("%s", out.String())
}
