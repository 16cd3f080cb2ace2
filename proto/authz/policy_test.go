package authz

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// drawName draws a name of up to 2 bytes. Its bytes are neighbours, or the lowest and highest, so that intervals touch.
func drawName(t *rapid.T, label string) []byte {
	return rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', 'b', 0xff}), 0, 2).Draw(t, label)
}

// allNames returns names of up to 3 bytes. They include a member of each interval between two names from drawName, or
// the ends of their prefixes. So they represent all names.
func allNames() [][]byte {
	names := [][]byte{{}}
	for i := 0; len(names[i]) < 3; i++ {
		for _, b := range []byte{0, 1, 'a', 'b', 'c', 0xff} {
			names = append(names, append(bytes.Clone(names[i]), b))
		}
	}
	return names
}

func drawRole(t *rapid.T) *vipkvpb.Role {
	grant := rapid.Custom(func(t *rapid.T) *vipkvpb.Grant {
		return &vipkvpb.Grant{Action: rapid.SampledFrom(Actions()).Draw(t, "action"), Prefix: drawName(t, "prefix")}
	})
	return &vipkvpb.Role{Name: "r", Allow: rapid.SliceOfN(grant, 0, 40).Draw(t, "allow"),
		Deny: rapid.SliceOfN(grant, 0, 6).Draw(t, "deny")}
}

// naive checks one name at a time against the grants themselves.
type naive struct{ *vipkvpb.Role }

func (n naive) may(name []byte, actions ...vipkvpb.Action) bool {
	for _, a := range actions {
		matches := func(g *vipkvpb.Grant) bool { return g.Action == a && bytes.HasPrefix(name, g.Prefix) }
		if !slices.ContainsFunc(n.Allow, matches) || slices.ContainsFunc(n.Deny, matches) {
			return false
		}
	}
	return true
}

func (n naive) mayAll(selected func([]byte) bool, actions ...vipkvpb.Action) bool {
	return !slices.ContainsFunc(allNames(), func(name []byte) bool { return selected(name) && !n.may(name, actions...) })
}

func mustCompile(t interface{ Fatal(...any) }, role *vipkvpb.Role) *Policy {
	p, err := Compile(role)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func allow(prefix string, actions ...vipkvpb.Action) *vipkvpb.Role {
	role := &vipkvpb.Role{Name: "r"}
	for _, a := range actions {
		role.Allow = append(role.Allow, &vipkvpb.Grant{Action: a, Prefix: []byte(prefix)})
	}
	return role
}

// TestRequestsAgainstNaiveCheck compares the authoriser with a check of each key that a request touches (I5).
func TestRequestsAgainstNaiveCheck(t *testing.T) {
	full, rule := principal(t, 7, RoleTenant), Rules()[vipkvpb.KV_Get_FullMethodName]
	verdicts := map[bool]int{}
	rapid.Check(t, func(t *rapid.T) {
		n := naive{drawRole(t)}
		p := full.Restrict(mustCompile(t, n.Role))
		for range 10 {
			a, b := drawName(t, "a"), drawName(t, "b")
			inSpan := func(k []byte) bool { return keys.Within(k, a, b) }
			listed := func(k []byte) bool { return bytes.HasPrefix(k, a) && (len(b) == 0 || bytes.Compare(k, b) > 0) }
			everything := func([]byte) bool { return true }
			mayLock := func(k []byte) bool { return n.may(k, write) || n.may(k, remove) }
			both, appendA := [][]byte{a, b}, &vipkvpb.AppendRequest{Stream: a}
			mutate := func(m ...*vipkvpb.Mutation) *vipkvpb.CommitRequest { return &vipkvpb.CommitRequest{Mutations: m} }
			for request, want := range map[any]bool{
				&vipkvpb.GetRequest{Key: a}:                                   n.may(a, read),
				&vipkvpb.VersionsRequest{Key: a}:                              n.may(a, read),
				&vipkvpb.BatchGetRequest{Keys: both}:                          n.may(a, read) && n.may(b, read),
				&vipkvpb.ScanRequest{Start: a, End: b}:                        n.mayAll(inSpan, read),
				&vipkvpb.PutRequest{Key: a}:                                   n.may(a, write),
				&vipkvpb.PutRequest{Key: a, IfAbsent: true}:                   n.may(a, write, read),
				&vipkvpb.PutRequest{Key: a, IfVersion: 1}:                     n.may(a, write, read),
				&vipkvpb.DeleteRequest{Key: a}:                                n.may(a, remove),
				&vipkvpb.DeleteRequest{Key: a, IfVersion: 1}:                  n.may(a, remove, read),
				&vipkvpb.DeleteRangeRequest{Start: a, End: b}:                 n.mayAll(inSpan, remove, read),
				&vipkvpb.AddRequest{Key: a}:                                   n.may(a, write, read),
				&vipkvpb.SetMaxRequest{Key: a}:                                n.may(a, write, read),
				&vipkvpb.LockRequest{Key: a, Holds: [][]byte{b}}:              mayLock(a) && mayLock(b),
				&vipkvpb.LocksRequest{}:                                       n.mayAll(everything, read),
				&vipkvpb.BarriersRequest{}:                                    n.mayAll(everything, read),
				&vipkvpb.SetBarrierRequest{}:                                  n.mayAll(everything, read, write),
				&vipkvpb.ReleaseBarrierRequest{}:                              n.mayAll(everything, read, write),
				&vipkvpb.ReadRequest{Stream: a}:                               n.may(a, read),
				&vipkvpb.HeadRequest{Stream: a}:                               n.may(a, read),
				&vipkvpb.BatchHeadRequest{Streams: both}:                      n.may(a, read) && n.may(b, read),
				&vipkvpb.ListRequest{Prefix: a, After: b}:                     n.mayAll(listed, read),
				&vipkvpb.ReplaceRequest{Stream: a}:                            n.may(a, amend, read),
				&vipkvpb.RedactRequest{Stream: a}:                             n.may(a, amend),
				&vipkvpb.TruncateRequest{Stream: a}:                           n.may(a, remove),
				&vipkvpb.RetainRequest{Stream: a}:                             n.may(a, remove),
				appendA:                                                       n.may(a, appendTo),
				&vipkvpb.AppendRequest{Stream: a, ExpectEpoch: []byte{1}}:     n.may(a, appendTo, read),
				&vipkvpb.AppendRequest{Stream: a, ExpectLastSeq: new(uint64)}: n.may(a, appendTo, read),
				&vipkvpb.BatchAppendRequest{Appends: []*vipkvpb.AppendRequest{appendA, {Stream: b}}}: n.may(a, appendTo) && n.may(b, appendTo),
				mutate(&vipkvpb.Mutation{Key: a}, &vipkvpb.Mutation{Key: b, Delete: true}):           n.may(a, write) && n.may(b, remove),
				mutate(&vipkvpb.Mutation{Key: a, Number: &vipkvpb.Mutation_Add{}}):                   n.may(a, write, read),
				mutate(&vipkvpb.Mutation{Key: a, Number: &vipkvpb.Mutation_SetMax{}}):                n.may(a, write, read),
				&vipkvpb.CommitRequest{Unchanged: []*vipkvpb.Unchanged{{Start: a, End: b}}}:          n.mayAll(inSpan, read),
				&vipkvpb.CommitRequest{Appends: []*vipkvpb.AppendRequest{appendA},
					Conditions: []*vipkvpb.Condition{{Key: b}}}: n.may(a, appendTo) && n.may(b, read),
				&vipkvpb.AddExpiringRequest{Key: a}:               n.may(a, write, read),
				&vipkvpb.SeekRequest{Stream: a}:                   n.may(a, read),
				&vipkvpb.BatchLastRequest{Streams: both}:          n.may(a, read) && n.may(b, read),
				&vipkvpb.AppendRememberedRequest{Append: appendA}: n.may(a, appendTo),
				&vipkvpb.ImportRequest{Append: appendA}:           n.may(a, read, appendTo, amend),
				&vipkvpb.ListConsumersRequest{}:                   true,
				&vipkvpb.LockRequest{Turn: &vipkvpb.Turn{Reads: both[:1], Writes: both[1:],
					Scans: []*vipkvpb.Turn_Span{{Start: a, End: b}}}}: n.may(a, read) && mayLock(b) && n.mayAll(inSpan, read),
				&vipkvpb.RegisterConsumerRequest{Cursor: a, Target: &vipkvpb.WatchTarget{
					Kind: &vipkvpb.WatchTarget_Stream{Stream: b}}}: n.may(a, read, write) && n.may(b, read, watch),
				&vipkvpb.SetMembersIfRequest{Change: &vipkvpb.SetMembersRequest{
					Stream: a, Remove: []string{"u"}}}: n.may(a, read, appendTo, amend, remove),
				&vipkvpb.CommitRequest{Sends: []*vipkvpb.SendRequest{{Stream: a, User: "u"},
					{Stream: b, Options: &vipkvpb.SendOptions{ExpectLastSeq: new(uint64)}}}}: n.may(a, appendTo) && n.may(b, appendTo, read),
				&vipkvpb.CommitRequest{MemberChanges: []*vipkvpb.SetMembersRequest{{Stream: a, Remove: []string{"u"}}},
					MemberConditions: []*vipkvpb.ConversationCondition{{Stream: b}}}: n.may(a, read, appendTo, amend, remove) && n.may(b, read),
				&vipkvpb.AnnotateRequest{Stream: a, Seq: 1, User: "u"}:         n.may(a, appendTo),
				&vipkvpb.AnnotateRequest{Stream: a, IfVersion: new(uint64(0))}: n.may(a, amend, read),
				&vipkvpb.AnnotateRequest{Stream: a, Imported: true}:            n.may(a, read, appendTo, amend),
				&vipkvpb.SetStateRequest{Stream: a, User: "u"}:                 n.may(a, read, appendTo),
				&vipkvpb.MarkThreadReadRequest{Stream: a, User: "u"}:           n.may(a, read, appendTo),
				"a request of a later version":                                 false,
			} {
				if err := rule.CheckRequest(p, "m", request); (err == nil) != want {
					t.Fatalf("%T %v: %v, want permitted: %v", request, request, err, want)
				}
				if err := rule.CheckRequest(full, "m", request); err != nil {
					t.Fatalf("%T without a role: %v", request, err)
				}
				verdicts[want]++
			}
		}
	})
	if verdicts[true]*20 < verdicts[false] {
		t.Errorf("too few requests were permitted to show anything: %v", verdicts)
	}
}

// A new method of tenants must get a case in checker.request. Until then, no role permits it.
func TestCheckerKnowsEveryRequest(t *testing.T) {
	p := principal(t, 7, RoleTenant).Restrict(mustCompile(t, allow("", Actions()...)))
	for method, rule := range Rules() {
		if rule.roles != RoleTenant {
			continue
		}
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(
			protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
		if err != nil {
			t.Fatal(err)
		}
		request, err := protoregistry.GlobalTypes.FindMessageByName(found.(protoreflect.MethodDescriptor).Input().FullName())
		if err != nil {
			t.Fatal(err)
		}
		if err := rule.CheckRequest(p, method, request.New().Interface()); err != nil {
			t.Error(err)
		}
	}
}

func TestCompileRefuses(t *testing.T) {
	var invalid *rpcerr.InvalidArgumentError
	for _, a := range []vipkvpb.Action{0, -1, member + 1} {
		if _, err := Compile(&vipkvpb.Role{Deny: allow("", a).Allow}); !errors.As(err, &invalid) {
			t.Errorf("action %d: %v", a, err)
		}
	}
	var large *rpcerr.TooLargeError
	for _, role := range []*vipkvpb.Role{
		allow("", slices.Repeat([]vipkvpb.Action{read}, GrantsMax+1)...),
		allow(strings.Repeat("a", PrefixBytesMax/2+1), read, write),
	} {
		if _, err := Compile(role); !errors.As(err, &large) {
			t.Errorf("%d grants: %v", len(role.Allow), err)
		}
	}
}

// The rights of viewers and backup jobs follow from the methods' options.
func TestReadOnlyOperators(t *testing.T) {
	admin := principal(t, 0, RoleAdmin)
	for _, role := range []Role{RoleViewer, RoleBackup} {
		if _, err := NewPrincipal(1, role); err == nil {
			t.Errorf("a tenant has the role %s", role)
		}
		for method, rule := range Rules() {
			want := rule.Check(admin, method) == nil && !rule.Manages
			if rule.notViewers {
				want = role == RoleBackup
			}
			if err := rule.Check(principal(t, 0, role), method); (err == nil) != want {
				t.Errorf("%s calls %s: %v", role, method, err)
			}
		}
	}
}

// Routes are exact for readable names, and do not depend on where ranges are split among the other names (I6).
func TestHideBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := naive{drawRole(t)}
		policy := mustCompile(t, n.Role)
		routingKey := func(label string) (key []byte, readable bool) {
			name := append(drawName(t, label), drawName(t, label)...)
			if rapid.Bool().Draw(t, "stream") {
				return append(keys.AppendStream([]byte{'s'}, name), keys.PartTail), n.may(name, read)
			}
			return append([]byte{'k'}, name...), n.may(name, read)
		}
		split, splitReadable := routingKey("split")
		key, readable := routingKey("key")
		locate := func(split []byte) *vipkvpb.RangeRoute {
			routes, _ := policy.HideBounds(&vipkvpb.LocateRequest{Start: key},
				func(r *vipkvpb.LocateRequest) ([]*vipkvpb.RangeRoute, error) {
					routes := []*vipkvpb.RangeRoute{{RangeId: 1, End: split}, {RangeId: 2, Start: split}}
					if bytes.Compare(r.Start, split) >= 0 {
						return routes[1:], nil
					}
					return routes, nil
				})
			for _, r := range routes {
				if keys.Within(key, r.Start, r.End) {
					return r
				}
			}
			return nil
		}
		got := locate(split)
		if readable && (got == nil || (got.RangeId == 1) != (bytes.Compare(key, split) < 0)) {
			t.Fatalf("the route of a readable key: %v", got)
		}
		// The longer keys have the same rights as split, and unlike split they cannot be a bound of the role.
		one, other := locate(append(bytes.Clone(split), 5, 5, 5)), locate(append(bytes.Clone(split), 5, 5, 6))
		if !splitReadable && len(split) > 2 && one.String() != other.String() {
			t.Fatalf("the routes reveal the split: %v and %v", one, other)
		}
	})
}

func TestHideNames(t *testing.T) {
	policy := mustCompile(t, allow("open/", read))
	for name, want := range map[string]string{"open/a": "open/a", "secret": ""} {
		lock := &vipkvpb.Lock{Primary: &vipkvpb.Lockable{Name: []byte(name)}}
		policy.HideLock(lock)
		cycle := policy.HideWaits([]*vipkvpb.LockWait{{Key: []byte("own")}, {Key: []byte(name)}})
		if string(lock.Primary.Name) != want || string(cycle[0].Key) != "own" || string(cycle[1].Key) != want {
			t.Errorf("%s: %v, %v", name, lock, cycle)
		}
	}
}

func BenchmarkCheckRequest(b *testing.B) {
	full, rule := principal(b, 7, RoleTenant), Rules()[vipkvpb.KV_Get_FullMethodName]
	request := &vipkvpb.GetRequest{Key: []byte("user/12345/profile")}
	restricted := full.Restrict(mustCompile(b, allow("user/", read)))
	for name, p := range map[string]Principal{"full": full, "restricted": restricted} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := rule.CheckRequest(p, "m", request); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// Even a role with all actions lets a user's token write only that user's annotations.
func TestTokenAnnotatesOnlyForItsUser(t *testing.T) {
	rule, s := Rules()[vipkvpb.Conversations_Annotate_FullMethodName], []byte("s")
	for _, actions := range [][]vipkvpb.Action{{member}, Actions()} {
		ada := principal(t, 7, RoleTenant).Restrict(mustCompile(t, allow("", actions...))).OnlyFor("ada")
		for r, want := range map[*vipkvpb.AnnotateRequest]bool{
			{Stream: s, Seq: 1}: true, {Stream: s, Seq: 1, User: "ada", IfVersion: new(uint64(0))}: true,
			{Stream: s}: false, {Stream: s, Seq: 1, User: "bob"}: false, {Stream: s, Seq: 1, Imported: true}: false,
		} {
			if err := rule.CheckRequest(ada, "m", r); (err == nil) != want {
				t.Errorf("%v with %v: %v", r, actions, err)
			}
		}
	}
}

// A commit may lock its conversations, so the action member allows no send there. No token speaks for another user.
func TestTokenSendsInACommitOnlyWithAppendAndForItsUser(t *testing.T) {
	rule := Rules()[vipkvpb.KV_CommitWithConversations_FullMethodName]
	for _, c := range []struct {
		actions []vipkvpb.Action
		user    string
		want    bool
	}{{[]vipkvpb.Action{member}, "ada", false}, {append(Actions(), member), "ada", true}, {append(Actions(), member), "bob", false}} {
		ada := principal(t, 7, RoleTenant).Restrict(mustCompile(t, allow("", c.actions...))).WithSubject("ada")
		r := &vipkvpb.CommitRequest{Sends: []*vipkvpb.SendRequest{{Stream: []byte("s"), User: c.user}}}
		if err := rule.CheckRequest(ada, "m", r); (err == nil) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
