package virtual_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The content of a room in which ada and bob have each sent a message, before and after the erasure of ada.
const (
	withAda    = "ada bob | :made ada:hello bob:hello"
	withoutAda = "bob | :made : bob:hello"
)

// rooms is the tenant acme with conversations, and a destination for its backups.
type rooms struct {
	*consumers
	archive *archive.Archive
	job     *backup.Job
}

func withRooms(t *testing.T, scenario func(*testing.T, rooms)) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		dir, err := store.Open(t.Context(), "dir:"+t.TempDir(), store.Options{})
		must(t, err)
		r := rooms{consumers: c, archive: archive.New(dir)}
		r.job = backup.NewJob(backup.Config{Admin: c.admin, Archive: r.archive, FullAfter: 100, Hold: time.Second})
		for _, room := range []string{"kept", "deleted"} {
			r.change(room, client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}}, Record: &client.Record{Body: []byte("made")}})
			r.say(room, "ada", "hello")
			r.say(room, "bob", "hello")
		}
		scenario(t, r)
	})
}

func (r rooms) change(room string, c client.MemberChanges) {
	r.t.Helper()
	_, err := r.acme.SetMembers(r.t.Context(), room, c)
	must(r.t, err)
}

func (r rooms) say(room, user, body string) {
	r.t.Helper()
	_, err := r.acme.Send(r.t.Context(), room, user, client.Record{ClientID: body, Body: []byte(body)}, client.SendOptions{})
	must(r.t, err)
}

// deleteRoom deletes the room "deleted", so that no later run has its records.
func (r rooms) deleteRoom() {
	r.t.Helper()
	r.change("deleted", client.MemberChanges{Remove: []string{"ada", "bob"}})
	_, err := r.acme.DeleteStream(r.t.Context(), "deleted", nil)
	must(r.t, err)
}

func (r rooms) eraseAda() {
	r.t.Helper()
	_, err := r.acme.EraseUser(r.t.Context(), "ada", client.EraseOptions{})
	must(r.t, err)
}

func (r rooms) backUp() proto.Timestamp {
	r.t.Helper()
	result, err := r.job.Run(r.t.Context(), false)
	must(r.t, err)
	return result.To
}

// restore makes a tenant from the one that had the name acme at a moment.
func (r rooms) restore(at proto.Timestamp, as string) error { return r.restoreOf("acme", at, as) }

func (r rooms) restoreOf(name string, at proto.Timestamp, as string) error {
	r.t.Helper()
	catalog, err := r.archive.Catalog(r.t.Context())
	must(r.t, err)
	stored, chain, err := catalog.Find(r.t.Context(), name, at)
	must(r.t, err)
	source, err := restore.FromBackup(r.t.Context(), restore.Backup{Archive: r.archive, Admin: r.admin}, stored, chain, at)
	must(r.t, err)
	defer source.Close()
	_, err = source.Into(r.t.Context(), r.admin, restore.Target{Name: as})
	return err
}

func (r rooms) open(tenant string) *client.Client {
	r.t.Helper()
	made, err := r.admin.CreateCredential(r.t.Context(), client.Owner{Tenant: tenant}, "")
	must(r.t, err)
	return r.acme.WithCredential(made.Credential)
}

// expect compares the members, senders and bodies of rooms, and checks that ada's inbox has those of which she is a member.
func (r rooms) expect(tenant, want string, names ...string) {
	r.t.Helper()
	ctx, cl := r.t.Context(), r.open(tenant)
	for _, name := range names {
		var got []string
		for m, err := range cl.Members(ctx, name, client.MembersOptions{}) {
			must(r.t, err)
			got = append(got, m.User)
		}
		got = append(got, "|")
		for rec, err := range cl.Records(ctx, name, client.ReadOptions{}) {
			must(r.t, err)
			if got = append(got, rec.Sender+":"+string(rec.Body)); rec.Sender == "" && rec.ClientID != "" {
				r.t.Errorf("%s has kept the client id of record %d in %s", tenant, rec.Seq, name)
			}
		}
		if strings.Join(got, " ") != want {
			r.t.Errorf("%s has %q in %s, want %q", tenant, strings.Join(got, " "), name, want)
		}
	}
	inbox, err := cl.InboxPage(ctx, "ada", client.InboxOptions{})
	if must(r.t, err); (inbox.Total > 0) != strings.HasPrefix(want, "ada") {
		r.t.Errorf("ada's inbox in %s is %+v", tenant, inbox)
	}
}

func TestErasureHoldsInRestoresOfEarlierMoments(t *testing.T) {
	for name, later := range map[string]func(rooms){
		"in the next run": func(r rooms) { r.eraseAda() },
		"in a successor that never had the room": func(r rooms) {
			r.clone("copy")
			r.replace("copy")
			_, err := r.acme.Truncate(r.t.Context(), "kept", 4)
			must(r.t, err)
			r.eraseAda()
		},
		"between two chains": func(r rooms) {
			r.eraseAda()
			time.Sleep(10 * time.Minute) // the hold ends, and the rows of the erasure are collected
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRooms(t, func(t *testing.T, r rooms) {
				moment := r.backUp()
				must(t, r.restore(moment, "before"))
				r.expect("before", withAda, "kept", "deleted")
				r.deleteRoom()
				later(r)
				r.backUp()
				must(t, r.restore(moment, "after"))
				r.expect("after", withoutAda, "kept", "deleted")
				if err := r.restore(moment, "before"); status.Code(err) != codes.AlreadyExists {
					t.Errorf("a restore has continued one from before the erasure: %v", err)
				}
			})
		})
	}
}

// A replay spares ada's new account, so the first restore has it. Her next erasure adds no user, but reaches further.
func TestRestoreFromBeforeASecondErasureIsNotContinued(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		time.Sleep(5 * time.Second)
		erasedAt := time.Now()
		time.Sleep(5 * time.Second)
		r.change("new", client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}}, Record: &client.Record{Body: []byte("made")}})
		moment := r.backUp()
		sure(r.acme.EraseUserBefore(t.Context(), "ada", erasedAt, client.EraseOptions{TrustTime: true}))(t)
		for range 2 { // a run without an erasure changes nothing
			r.backUp()
			must(t, r.restore(moment, "before"))
		}
		r.expect("before", "ada bob | :made", "new")
		r.eraseAda()
		r.backUp()
		if err := r.restore(moment, "before"); status.Code(err) != codes.AlreadyExists {
			t.Errorf("a restore has continued one from before the erasure: %v", err)
		}
		must(t, r.restore(moment, "after"))
		r.expect("after", "bob | :made", "new")
	})
}

// The first attempt may have loaded ada's reaction and memberships, which a second one would not remove.
func TestCloneFromBeforeAnErasureIsNotContinued(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		ctx := t.Context()
		sure(r.acme.Annotate(ctx, "kept", "ada", 3, []byte("👍"), client.AnnotateOptions{}))(t)
		source := sure(restore.FromCluster(ctx, r.admin, "acme", 0))(t)
		defer source.Close()
		for _, name := range []string{"early", "late"} {
			sure(load.Begin(ctx, r.admin, &vipkvpb.BeginRestoreRequest{Name: name, Origin: source.Origin}, load.Settings{}))(t).Close()
		}
		sure(source.Into(ctx, r.admin, restore.Target{Name: "early"}))(t)
		r.eraseAda()
		if _, err := source.Into(ctx, r.admin, restore.Target{Name: "late"}); status.Code(err) != codes.AlreadyExists {
			t.Errorf("a clone has continued one from before the erasure: %v", err)
		}
		for range 2 {
			if made := sure(source.Into(ctx, r.admin, restore.Target{Name: "new"}))(t); made.Annotations != 0 {
				t.Errorf("a new clone has %d annotations", made.Annotations)
			}
		}
		r.expect("new", withoutAda, "kept", "deleted")
	})
}

// A replacement repeats an erasure. What the user has done after it is kept, when the swap is undone and in restores.
func TestReplaceRepeatsErasures(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		const back = "ada bob | :made : bob:hello ada:again"
		r.clone("copy")
		r.deleteRoom()
		r.eraseAda()
		r.change("kept", client.MemberChanges{Set: []client.Member{{User: "ada"}}})
		r.say("kept", "ada", "again")
		moment := r.backUp()
		if search := r.replaceByCopy(&vipkvpb.ReplaceTenantRequest{}); search.Repeated != 2 {
			t.Errorf("the search has ended as %v", search)
		}
		r.expect("acme", withoutAda, "kept", "deleted")

		r.backUp()
		must(t, r.restore(moment, "restored"))
		r.expect("restored", back, "kept")
		_, err := r.admin.ResumeTenant(t.Context(), "copy")
		must(t, err)
		r.replaceByCopy(&vipkvpb.ReplaceTenantRequest{})
		r.expect("acme", back, "kept")
	})
}

func TestReplaceRepeatsAnErasureOlderThanTheHistory(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		r.clone("copy")
		r.deleteRoom()
		r.eraseAda()
		time.Sleep(10 * time.Minute)
		r.replaceByCopy(&vipkvpb.ReplaceTenantRequest{})
		r.expect("acme", withoutAda, "kept", "deleted")
	})
}

// Ada comes back in the copy before the replacement repeats her erasure. Later, only her first message shows that erasure.
func TestRepeatedErasureSparesNewerMessagesInFurtherCopies(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: ten minutes in virtual time")
	}
	withRooms(t, func(t *testing.T, r rooms) {
		const back = "ada bob | :made : bob:hello ada:again"
		ctx := t.Context()
		r.clone("copy")
		r.eraseAda()
		inCopy := r.open("copy")
		sure(inCopy.SetMembers(ctx, "kept", client.MemberChanges{Remove: []string{"ada"}}))(t)
		sure(inCopy.SetMembers(ctx, "kept", client.MemberChanges{Set: []client.Member{{User: "ada"}}}))(t)
		sure(inCopy.Send(ctx, "kept", "ada", client.Record{Body: []byte("again")}, client.SendOptions{}))(t)
		moment := r.backUp()
		must(t, r.restoreOf("copy", moment, "second"))
		r.replace("copy")
		r.expect("acme", back, "kept")
		time.Sleep(10 * time.Minute)

		r.backUp()
		must(t, r.restoreOf("copy", moment, "restored"))
		r.expect("restored", back, "kept")
		r.replace("second")
		r.expect("acme", back, "kept")
	})
}

// An erasure drops the version that has removed a member. A run that ends between the two must not keep the member.
func TestRunBeforeAnErasureShowsTheRemoval(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		ctx := t.Context()
		from := r.backUp()
		r.change("kept", client.MemberChanges{Remove: []string{"ada"}})
		to, err := r.acme.Begin(ctx)
		must(t, err)
		r.eraseAda()
		tenant, err := r.admin.GetTenant(ctx, "acme")
		must(t, err)
		read, err := r.admin.ReadBackup(ctx, &vipkvpb.ReadBackupRequest{Tenant: tenant.Id, From: uint64(from), To: to, Section: frame.Members})
		if must(t, err); len(read.Frames) != 1 {
			t.Fatalf("the run has %d frames of members", len(read.Frames))
		}
		opened, err := r.admin.OpenFrame(ctx, &vipkvpb.OpenFrameRequest{Keys: read.Keys, From: uint64(from), To: to, Frame: read.Frames[0]})
		must(t, err)
		if row := opened.Rows[len(opened.Rows)-1]; string(row.Key) != "kept" || !row.Removed || row.Version != to || row.Member.Version <= to {
			t.Errorf("the run has the rows %v", opened.Rows)
		}
	})
}

// The members take several frames, and several calls of Load.
func TestLargeConversationIsRestored(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		const calls, perCall = 5, 1000
		for call := range calls {
			var c client.MemberChanges
			for i := range perCall {
				c.Set = append(c.Set, client.Member{User: fmt.Sprint(i, "-", call), Data: make([]byte, 256)})
			}
			r.change("kept", c)
		}
		must(t, r.restore(r.backUp(), "restored"))
		var sums []string
		for _, tenant := range []string{"acme", "restored"} {
			source, err := restore.FromCluster(t.Context(), r.admin, tenant, 0)
			must(t, err)
			d := restore.NewDigest()
			must(t, source.Copy(t.Context(), d))
			source.Close()
			head, err := r.open(tenant).Head(t.Context(), "kept")
			if must(t, err); d.Members != calls*perCall+4 || head.Members != calls*perCall+2 {
				t.Errorf("%s has %d members, and %d in the room", tenant, d.Members, head.Members)
			}
			sums = append(sums, d.Sum())
		}
		if sums[0] != sums[1] {
			t.Errorf("the digests differ: %q", sums)
		}
	})
}

// An older clone or digest asks for the description first, and never for the members.
func TestOlderCloneIsRefusedOnlyForConversations(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		plain, err := r.Tenant(t.Context(), "plain")
		must(t, err)
		_, err = plain.Append(t.Context(), "log", []client.Record{{Body: []byte("one")}}, client.AppendOptions{})
		must(t, err)
		now, err := plain.Begin(t.Context())
		must(t, err)
		for name, want := range map[string]codes.Code{"acme": codes.FailedPrecondition, "plain": codes.OK} {
			tenant, err := r.admin.GetTenant(t.Context(), name)
			must(t, err)
			_, err = r.admin.ReadBackup(t.Context(), &vipkvpb.ReadBackupRequest{Tenant: tenant.Id, To: now, Section: frame.Description})
			if status.Code(err) != want {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
