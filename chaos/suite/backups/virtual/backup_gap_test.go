package virtual_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
)

func TestRestoreNeedsConsentForMessagesThatVanishedInAGap(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		w, ctx := newJobWorld(t), t.Context()
		defer func() { must(t, w.Close()) }()
		say := func(room, user string) {
			sure(w.acme.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: user}}, Record: &client.Record{Body: []byte("in")}}))(t)
			sure(w.acme.Send(ctx, room, user, client.Record{Body: []byte("text")}, client.SendOptions{}))(t)
		}
		say("kept", "bob")
		say("room", "ada")
		at := sure(w.run())(t).To
		restoreAs := func(name string, allow bool) error {
			b := restore.Backup{Archive: w.cfg.Archive, Admin: w.cfg.Admin, AllowMissingErasures: allow}
			source := sure(restore.Open(ctx, b, sure(b.Archive.Catalog(ctx))(t), "acme", name, restore.Options{At: at}))(t)
			defer source.Close()
			if warns := len(source.Warnings) > 0; warns != allow {
				t.Errorf("the warnings for %s are %q", name, source.Warnings)
			}
			_, err := source.Into(ctx, b.Admin, restore.Target{Name: name})
			return err
		}
		sure(w.acme.Truncate(ctx, "kept", 2))(t) // only a record without a sender
		w.pause()
		if result := sure(w.run())(t); len(result.Gaps) != 1 {
			t.Fatalf("no gap: %+v", result)
		}
		must(t, restoreAs("harmless", false))

		sure(w.acme.EraseUser(ctx, "ada", client.EraseOptions{}))(t)
		sure(w.acme.DeleteStream(ctx, "room", nil))(t)
		w.pause()
		time.Sleep(10 * time.Minute)
		say("room", "eve") // another message may get the same number
		sure(w.run())(t)
		if err := restoreAs("copy", false); !errors.As(err, new(*restore.MissingErasuresError)) {
			t.Errorf("without consent: %v", err)
		}
		if _, err := w.cfg.Admin.GetTenant(ctx, "copy"); err == nil {
			t.Error("the refused restore has made a tenant")
		}
		must(t, restoreAs("copy", true))
		v, catalog := restore.NewVerifier(w.cfg.Archive, sure(encryption.LoadKeyfile(w.Keyfile()))(t)), sure(w.cfg.Archive.Catalog(ctx))(t)
		if problems := sure(v.Tenants(ctx, catalog, catalog.Tenants))(t); len(problems) > 0 || !strings.Contains(fmt.Sprint(v.Warnings), "refused") {
			t.Errorf("verify has the problems %v and the warnings %q", problems, v.Warnings)
		}
		at = 0
		must(t, restoreAs("newest", false))
	})
}

// Eve is erased where no run sees it, and none of her messages is left to show it.
func TestRestoreNeedsConsentForAnErasureWithoutATrace(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	for _, has := range []string{"a membership", "an annotation", "a message that the successor lacks"} {
		for _, erased := range []bool{false, true} {
			t.Run(fmt.Sprint(has, " ", erased), func(t *testing.T) {
				withRooms(t, func(t *testing.T, r rooms) {
					ctx, replaced := t.Context(), strings.Contains(has, "successor")
					r.change("kept", client.MemberChanges{Set: []client.Member{{User: "eve"}}})
					joined := r.backUp()
					if replaced {
						r.say("kept", "eve", "secret")
					} else if has == "an annotation" {
						r.say("kept", "bob", "welcome")
						sure(r.acme.Annotate(ctx, "kept", "eve", 4, []byte("secret"), client.AnnotateOptions{}))(t)
						r.change("kept", client.MemberChanges{Remove: []string{"eve"}})
					}
					moment := r.backUp()
					if replaced {
						must(t, r.restore(joined, "copy"))
						r.replace("copy")
						sure(r.admin.DeleteTenant(ctx, "copy"))(t)
					}
					if erased {
						sure(r.acme.EraseUser(ctx, "eve", client.EraseOptions{}))(t)
					}
					time.Sleep(10 * time.Minute) // the hold ends, and the rows of the erasure are collected
					r.backUp()
					if err := r.restore(moment, "restored"); !erased {
						must(t, err)
					} else if !errors.As(err, new(*restore.MissingErasuresError)) {
						t.Errorf("without consent: %v", err)
					}
				})
			})
		}
	}
}

// The setting at the successor's first backup does not say how long the rows of an earlier erasure were kept.
func TestRaisedHistoryHidesNoGapAfterAReplacement(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	withRooms(t, func(t *testing.T, r rooms) {
		r.change("kept", client.MemberChanges{Set: []client.Member{{User: "eve"}}})
		joined := r.backUp()
		r.say("kept", "eve", "secret")
		moment := r.backUp()
		must(t, r.restore(joined, "copy"))
		r.replace("copy")
		sure(r.admin.DeleteTenant(t.Context(), "copy"))(t)
		sure(r.acme.EraseUser(t.Context(), "eve", client.EraseOptions{}))(t)
		time.Sleep(10 * time.Minute) // the hold ends, and the rows of the erasure are collected
		must(t, r.Stop(1))
		r.history = 24 * time.Hour
		must(t, r.Start(1))
		must(t, r.WaitHealthy(t.Context(), 1))
		r.backUp()
		if err := r.restore(moment, "restored"); !errors.As(err, new(*restore.MissingErasuresError)) {
			t.Errorf("without consent: %v", err)
		}
	})
}
