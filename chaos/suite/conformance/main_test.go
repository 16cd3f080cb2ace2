package conformance

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// patience is how long a test waits for anything that must happen.
const patience = 2 * time.Minute

// tenant is a new tenant of the cluster under test.
type tenant struct {
	*testing.T
	name  string
	c     *client.Client
	admin *client.Admin
}

var scenarios = []struct {
	name string
	run  func(t tenant)
}{
	{"conditional-members", conditionalMembers},
	{"conversations-in-transactions", conversationsInTransactions},
	{"members", members}, {"messages", messages}, {"amendments", amendments}, {"inbox", inbox}, {"erasure", erasure},
	{"tokens", tokens}, {"devices", devices}, {"changes", changes}, {"watches", watches}, {"consumers", consumers},
	{"following", following}, {"following-imports", followingImports}, {"following-since", followingSince},
	{"followers", followers}, {"slow-follower", slowFollower},
	{"threads", threads}, {"filters", filters}, {"send-options", sendOptions}, {"threads-on-devices", threadsOnDevices},
	{"annotations", annotations}, {"conditional-annotations", conditionalAnnotations}, {"following-annotations", followingAnnotations},
	{"snapshot", snapshot}, {"expiry", expiry}, {"sizes", sizes},
}

func TestInMemory(t *testing.T) {
	cluster := clienttest.Start(t, 3)
	runAll(t, client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.AdminCredential()})
}

func TestRealNode(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a node runs all scenarios in real time")
	}
	cluster, err := bubble.New(t.Context(), 1, bubble.Options{Dir: t.TempDir(), UntrackedDisks: true})
	must(t, err)
	t.Cleanup(func() { must(t, cluster.Close()) })
	o := cluster.ClientOptions()
	o.Credential, err = cluster.AdminCredential()
	must(t, err)
	runAll(t, o)
}

func runAll(t *testing.T, o client.Options) {
	o.Timeout, o.AttemptTimeout = patience, patience
	admin, err := client.Open(t.Context(), o)
	must(t, err)
	t.Cleanup(func() { must(t, admin.Close()) })
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			_, credential, err := admin.Admin().CreateTenant(t.Context(), s.name)
			must(t, err)
			s.run(tenant{t, s.name, admin.WithCredential(credential), admin.Admin()})
		})
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect fails unless a result of outcome or all is the wanted one.
func (t tenant) expect(got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}

// outcome describes the result of a call, without the versions, epochs and messages in which two clusters differ.
func outcome[T any](v T, err error) string {
	if typed, ok := errors.AsType[rpcerr.Error](err); ok {
		return strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%T", typed), "*rpcerr."), "Error")
	} else if err != nil {
		return status.Code(err).String()
	}
	return describe(v)
}

// all is outcome for an iterator.
func all[T any](items iter.Seq2[T, error]) string {
	var list []T
	for item, err := range items {
		if err != nil {
			return outcome(0, err)
		}
		list = append(list, item)
	}
	return describeAll(list)
}

func describeAll[T any](list []T) string {
	texts := make([]string, len(list))
	for i, item := range list {
		texts[i] = describe(item)
	}
	return "[" + strings.Join(texts, "; ") + "]"
}

func describe(v any) string {
	switch v := v.(type) {
	case client.MembersChanged:
		return words("changed", when(v.Seq != 0, "seq=", v.Seq), when(v.Duplicate, "duplicate"))
	case client.Sent:
		return words(fmt.Sprint("seq=", v.Seq), when(v.Duplicate, "duplicate"))
	case client.Annotated:
		return words("ok", when(v.Duplicate, "duplicate"))
	case client.Annotation:
		return when(v.Version != 0, v.Seq, "/", v.User, "=", string(v.Value))
	case client.AnnotationSet:
		return fmt.Sprint(v.Seq, " ", describeAll(v.Annotations))
	case client.Marked:
		return fmt.Sprint("read=", v.ReadSeq, " unread=", v.Unread)
	case client.Erased:
		return fmt.Sprint("conversations=", v.Conversations, " records=", v.Records)
	case client.Head:
		return fmt.Sprint("last=", v.LastSeq, " floor=", v.FloorSeq, " members=", v.Members)
	case client.Member:
		return words(v.User, when(v.FirstSeq != 0, "first=", v.FirstSeq), when(v.ReadSeq != 0, "read=", v.ReadSeq),
			when(v.ReadOnly, "read-only"), string(v.Data))
	case client.Record:
		return words(when(v.Seq != 0, v.Seq), when(v.Sender != "", v.Sender, ":"), when(v.ClientID != "", "#", v.ClientID),
			string(v.Body), when(v.State != client.RecordAppended, "(", v.State, ")"), when(len(v.Annotations) > 0, describeAll(v.Annotations)))
	case client.Conversation:
		return words(v.Stream, when(v.Left, "left"), when(!v.Left, "unread=", v.Unread), describe(v.LastRecord), describe(v.Annotation))
	case *client.Record:
		if v == nil {
			return ""
		}
		return describe(*v)
	case client.InboxPage:
		return words(describeAll(v.Conversations), fmt.Sprint("total=", v.Total, " unread=", v.TotalUnread), when(v.Next != nil, "more"))
	case client.Change:
		return words(v.Kind.String(), string(v.Key), string(v.Value), v.Stream, describe(v.Record), describe(v.Member),
			when(v.Truncated, "truncated"), when(v.FloorSeq != 0, "floor=", v.FloorSeq), when(v.Keep != 0, v.Keep),
			when(v.Removed, "removed"), when(v.Erased, "erased"), describe(v.Annotation), when(v.Deleted, "deleted"))
	}
	return "ok"
}

func when(condition bool, parts ...any) string {
	if !condition {
		return ""
	}
	return fmt.Sprint(parts...)
}

func words(parts ...string) string {
	return strings.Join(strings.Fields(strings.Join(parts, " ")), " ")
}
