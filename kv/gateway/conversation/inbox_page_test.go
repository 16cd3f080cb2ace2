package conversation

import (
	"context"
	"testing"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// chargedFromMemory reads an inbox of n conversations that the leader has cached. It returns for how many the quota is charged.
func chargedFromMemory(t *testing.T, n byte) uint32 {
	t.Helper()
	cfg := route.DefaultConfig()
	cfg.CachedInbox = func(
		context.Context, proto.TenantID, string, func([]byte) bool, *mvcc.AnswerMemory,
	) (names [][]byte, all []*internalpb.InboxEntry, ok bool) {
		for i := range n {
			c := &vipkvpb.Conversation{Stream: []byte{i}, Head: &vipkvpb.HeadResponse{}}
			names, all = append(names, c.Stream), append(all, &internalpb.InboxEntry{Conversation: c})
		}
		return names, all, true
	}
	in := &inbox{Service: &Service{Router: route.New(cfg)}, req: &vipkvpb.InboxRequest{User: "ada"}, limit: limitDefault,
		Caller: Caller{Sees: func([]byte) bool { return true }, Rights: func() uint64 { return 0 }}}
	resp, err := in.read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return resp.Total - resp.Cached
}

func TestAnInboxFromMemoryCountsTowardsTheQuota(t *testing.T) {
	if got := chargedFromMemory(t, 50); got != 50 {
		t.Errorf("%d of 50 conversations are charged", got)
	}
}

func TestTheCopyOfAnInboxKeepsNoPreview(t *testing.T) {
	plain := []byte("adminhello")
	v := &vipkvpb.Conversation{Stream: []byte("a"), Member: &vipkvpb.Member{Data: plain[:5]}, LastRecord: &vipkvpb.Record{Body: plain[5:]}}
	in := &inbox{withPreviews: map[string]*vipkvpb.Conversation{}}
	previewingStore{in, 1}.putAside(&internalpb.InboxEntry{Conversation: v, Changed: 2})
	clear(plain)
	if v.LastRecord != nil || string(v.Member.Data) != "admin" || string(in.withPreviews["a"].GetLastRecord().GetBody()) != "hello" {
		t.Errorf("the copy gets %v, and the caller %v", v, in.withPreviews)
	}
}

func TestAListOfLeftStreamsThatLacksARemovalIsReadAgain(t *testing.T) {
	member, removed := &internalpb.InboxEntry{Conversation: &vipkvpb.Conversation{}}, &internalpb.InboxEntry{}
	for _, c := range []struct {
		a, b *internalpb.InboxEntry
		kept bool
	}{{member, member, true}, {removed, member, true}, {member, removed, false}, {removed, removed, false}} {
		in := &inbox{left: &internalpb.IndexResponse{Entries: []*internalpb.IndexEntry{{Stream: []byte("a")}}}}
		in.checkLeft([][]byte{[]byte("a"), []byte("b")}, []*internalpb.InboxEntry{c.a, c.b})
		if (in.left != nil) != c.kept {
			t.Errorf("with the entries {%v} and {%v}, the list is %v", c.a, c.b, in.left)
		}
	}
}
