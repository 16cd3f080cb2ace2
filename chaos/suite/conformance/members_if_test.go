package conformance

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

func conditionalMembers(t tenant) {
	ctx := t.Context()
	change := func(m client.MemberChanges, conditions ...client.MemberCondition) string {
		done, err := t.c.SetMembersIf(ctx, "room", m, conditions...)
		if failed, ok := errors.AsType[*rpcerr.ConditionFailedError](err); ok {
			return fmt.Sprint("condition ", failed.Index, " found ", failed.ActualVersion)
		}
		return outcome(done, err)
	}
	is := func(user string, version uint64) client.MemberCondition {
		return client.MemberCondition{User: user, Version: version}
	}
	invite := client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}}, Record: &client.Record{}}
	t.expect(change(invite, is("ada", 1)), "condition 0 found 0")
	made, err := t.c.SetMembersIf(ctx, "room", invite, is("ada", 0), is("bob", 0))
	must(t, err)
	ada, bob := is("ada", made.Version), is("bob", made.Version)
	t.expect(change(invite, is("cy", 0), is("bob", 0), is("ada", 0)), fmt.Sprint("condition 1 found ", made.Version))

	t.expect(t.send("room", "bob", "", "hello"), "seq=2") // it leaves the version alone
	mute := client.MemberChanges{Set: []client.Member{{User: "bob", ReadOnly: true}}}
	mute.RequestID, err = t.c.NewRequestID(ctx)
	must(t, err)
	t.expect(change(mute, ada, bob), "changed")
	t.expect(t.members("room", ""), "[ada first=1; bob first=1 read=2 read-only]")
	t.expect(t.remove("room", "bob"), "changed")
	t.expect(change(mute, ada, bob), "changed duplicate")
	t.expect(change(mute, ada), "RequestReused")
	t.expect(outcome(t.c.SetMembers(ctx, "room", mute)), "RequestReused")
	mute.RequestID = client.RequestID{}
	t.expect(change(mute, ada, bob), "condition 1 found 0")

	t.expect(change(mute), "InvalidArgument")
	t.expect(change(mute, is("", 0)), "InvalidArgument")
	t.expect(change(client.MemberChanges{}, ada), "InvalidArgument")
	t.expect(change(mute, make([]client.MemberCondition, 1001)...), "TooLarge")
	t.expect(t.members("room", ""), "[ada first=1]")
}
