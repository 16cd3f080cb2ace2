package compat_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

const annotatedRoom = "annotated"

// addAnnotations makes a conversation with each kind of annotation: present, changed, deleted and erased ones, of members,
// of a former member and of the application.
func addAnnotations(t *testing.T, user *client.Client) {
	ctx := t.Context()
	_, err := user.SetMembers(ctx, annotatedRoom, client.MemberChanges{Record: &client.Record{Body: []byte("made")},
		Set: []client.Member{{User: "fan"}, {User: "fickle"}, {User: "forgotten"}, {User: "gone"}}})
	must(t, err)
	for _, a := range []struct {
		seq         uint64
		user, value string
	}{{0, "", "old title"}, {0, "", "title"}, {1, "", "3 replies"}, {1, "fan", "👍"}, {1, "fan", "👍 🎉"}, {1, "fickle", "👍"},
		{1, "fickle", ""}, {1, "forgotten", "👀"}, {1, "gone", "👋"}} {
		_, err = user.Annotate(ctx, annotatedRoom, a.user, a.seq, []byte(a.value), client.AnnotateOptions{})
		must(t, err)
	}
	_, err = user.SetMembers(ctx, annotatedRoom, client.MemberChanges{Remove: []string{"gone"}})
	must(t, err)
	_, err = user.EraseUser(ctx, "forgotten", client.EraseOptions{})
	must(t, err)
}

// checkAnnotations reads the conversation of addAnnotations, and then changes it.
func checkAnnotations(t *testing.T, user *client.Client) {
	expect := func(want ...string) {
		t.Helper()
		page, err := user.HistoryPage(t.Context(), annotatedRoom, "fan", client.HistoryOptions{Annotations: true})
		must(t, err)
		got := []string{string(page.Annotation.Value)}
		for _, a := range page.Records[0].Annotations {
			got = append(got, fmt.Sprintf("%s=%s", a.User, a.Value))
		}
		if !slices.Equal(got, want) {
			t.Errorf("the annotations are %q, want %q", got, want)
		}
	}
	expect("title", "=3 replies", "fan=👍 🎉", "gone=👋")
	_, err := user.EraseUser(t.Context(), "gone", client.EraseOptions{})
	must(t, err)
	_, err = user.Annotate(t.Context(), annotatedRoom, "fickle", 1, []byte("🎉"), client.AnnotateOptions{IfVersion: new(uint64)})
	must(t, err)
	expect("title", "=3 replies", "fan=👍 🎉", "fickle=🎉")
}

// checkCopiedAnnotations is checkAnnotations for a tenant that was made from a sample's backup or export.
func checkCopiedAnnotations(t *testing.T, c *cluster, admin *client.Admin, tenant string) {
	if c.Format >= version.Annotations {
		made, err := admin.CreateCredential(t.Context(), client.Owner{Tenant: tenant}, "")
		must(t, err)
		checkAnnotations(t, c.client.WithCredential(made.Credential))
	}
}
