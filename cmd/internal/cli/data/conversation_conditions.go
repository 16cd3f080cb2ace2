package data

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const ifMemberVersionHelp = "only if this member has this version_text in members --json; 0: is no member; may be repeated"

// memberConditions is the value of the flag --if-version of a change of members.
type memberConditions []client.MemberCondition

func (*memberConditions) Type() string   { return "USER=VERSION" }
func (*memberConditions) String() string { return "" }

func (cs *memberConditions) Set(text string) error {
	at := strings.LastIndexByte(text, '=') // a user's id may have one too
	version, err := strconv.ParseUint(text[at+1:], 10, 64)
	if at <= 0 || err != nil {
		return errors.New("it must be USER=VERSION, such as ada=0")
	}
	*cs = append(*cs, client.MemberCondition{User: text[:at], Version: version})
	return nil
}

// setMembers makes a change under the conditions, which may be none. Its error names the conversation.
func (cs *memberConditions) setMembers(
	ctx context.Context, cl *client.Client, name string, m client.MemberChanges,
) (res client.MembersChanged, err error) {
	if len(*cs) == 0 {
		res, err = cl.SetMembers(ctx, name, m)
	} else {
		res, err = cl.SetMembersIf(ctx, name, m, *cs...)
	}
	if err == nil {
		return res, nil
	}
	_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
	failed, ok := errors.AsType[*rpcerr.ConditionFailedError](err)
	if !ok || ambiguous || int(failed.Index) >= len(*cs) {
		return res, conversationError(name, err)
	}
	wanted, state := (*cs)[failed.Index], "has the version "+cli.U64(failed.ActualVersion)
	if failed.ActualVersion == 0 {
		state = "is not a member"
	} else if wanted.Version == 0 {
		state = "is a member already"
	}
	return res, cli.Failf(cli.ExitConflict, "vipkv conversation members --json shows each member's version_text",
		"conversation %s was not changed: %s %s", cli.Quote([]byte(name)), cli.Quote([]byte(wanted.User)), state)
}
