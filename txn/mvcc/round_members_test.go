package mvcc_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A round ends between a removal and the erasure that drops it, and is read after both.
func TestRoundReportsALaterErasure(t *testing.T) {
	c := withMembers(t, "ada", "bob", "cy")
	from := uint64(c.tick(1))
	must(t, c.setMembers(removing("s", "ada")))
	_, err := c.send(&vipkvpb.SendRequest{User: "bob"})
	must(t, err)
	to := uint64(c.tick(1))
	c.eraseLeft(t, "ada")
	must(t, c.setMembers(removing("s", "cy")))
	must(t, c.setMembers(adding("s", "ada")))

	for later, want := range map[bool]string{false: "[record 2]", true: "[record 2 ada: erased true, removed false, at the end true]"} {
		var got []string
		r := &internalpb.RoundRequest{Streams: true, Members: true, From: from, To: to, Limit: 1, LaterErasures: later}
		for more := true; more && len(got) < 10; more = len(r.ResumeKey) > 0 {
			req := &mvcc.Request{Tenant: testTenant, Message: r}
			resp, err := c.eval(c.find(routeOf(req)), proto.Timestamp(to), req)
			must(t, err)
			page := mvcc.AnswerOf[*internalpb.RoundResponse](resp)
			for _, c := range page.Changes {
				if c.Record != nil {
					got = append(got, fmt.Sprint("record ", c.Record.Seq))
				} else {
					got = append(got, fmt.Sprintf("%s: erased %v, removed %v, at the end %v", c.Member.User, c.Erased, c.Removed, c.Version == to))
				}
			}
			r.ResumeKey, r.ResumeVersion = page.ResumeKey, page.ResumeVersion
		}
		if fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
