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

// A replacement repeats an erasure, after whose time the user has joined and left. Without the removal, a restore would
// make the user a member again.
func TestRepeatedErasureDropsALaterRemoval(t *testing.T) {
	c := withMembers(t, "ada")
	must(t, c.setMembers(removing("s", "ada")))
	erasedAt := uint64(c.tick(1))
	must(t, c.setMembers(adding("s", "ada")))
	joined := uint64(c.tick(1))
	must(t, c.setMembers(removing("s", "ada")))
	left := uint64(c.tick(1))
	erase := func(at uint64) (kept bool) {
		p := mvcc.NewErasePlan(testTenant, &internalpb.EraseSenderRequest{Stream: []byte("s"), User: "ada", FromSeq: 1, ErasedAt: at}, 10)
		must(t, c.run(p, nil))
		total, _ := p.Response()
		return total.Kept
	}
	want := func(from, to uint64, want string) {
		t.Helper()
		var got []string
		for _, row := range c.round(t, &internalpb.RoundRequest{From: from, To: to, Backup: vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS}) {
			switch {
			case row.Kind != vipkvpb.ChangeKind_CHANGE_KIND_MEMBER:
			case row.Erased:
				got = append(got, fmt.Sprint("erased after ", row.Member.Version > joined))
			default:
				got = append(got, fmt.Sprint("removed ", row.Removed))
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("from %d to %d: got %v, want %s", from, to, got, want)
		}
	}
	if !erase(erasedAt) {
		t.Error("the later membership is not reported as kept")
	}
	want(erasedAt, left, "[removed false removed true]")
	want(joined, uint64(c.tick(1)), "[removed true erased after false]")
	want(0, uint64(c.tick(1)), "[erased after false]")
	if erase(left) {
		t.Error("an erasure after the membership keeps it")
	}
	want(erasedAt, uint64(c.tick(1)), "[erased after true]")
}

// A backup has the cursor of the membership at its moment, whatever has happened since. Watches get only the present one.
func TestCursorOutlivesItsMember(t *testing.T) {
	c := withMembers(t, "ada")
	moments := []uint64{uint64(c.tick(1))}
	read := func() error { _, err := c.send(&vipkvpb.SendRequest{User: "ada"}); return err }
	leave := func() error { return c.setMembers(removing("s", "ada")) }
	join := func() error { return c.setMembers(adding("s", "ada")) }
	for _, step := range []func() error{read, leave, join, leave, join, read} {
		must(t, step())
		moments = append(moments, uint64(c.tick(1)))
	}
	want := func(r *internalpb.RoundRequest, want string) {
		t.Helper()
		var got []uint64
		for _, change := range c.round(t, r) {
			if change.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR {
				got = append(got, change.Member.ReadSeq)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%v: got %v, want %s", r, got, want)
		}
	}
	const members = vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS
	for i, cursors := range []string{"[2]", "[2]", "[]", "[]", "[5]", "[5]", "[5]"} {
		want(&internalpb.RoundRequest{To: moments[i], Backup: members}, cursors)
	}
	want(&internalpb.RoundRequest{From: moments[0], To: moments[6], Backup: members}, "[2 0 0 5]")
	want(&internalpb.RoundRequest{From: moments[0], To: moments[6], Cursors: true}, "[5]")
	want(&internalpb.RoundRequest{From: moments[0], To: moments[3], Cursors: true}, "[]")
}
