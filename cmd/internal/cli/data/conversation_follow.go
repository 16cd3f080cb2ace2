package data

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

// followInbox prints a user's conversations, or what has changed after the token since, and then their changes, until ctx
// ends.
func followInbox(ctx context.Context, a *cli.App, cl *client.Client, user string, since []byte, annotations bool) error {
	o := client.FollowOptions{FromNow: len(since) == 0, Since: since, Annotations: annotations, OnLive: sync.OnceFunc(func() {
		if !a.JSON {
			a.Note("following the inbox; Ctrl-C ends it")
		}
	})}
	type shown struct {
		annotation, state uint64 // the versions of the conversation's own annotation, and of the private state
		summary           string
	}
	printed := map[string]shown{} // by conversation
	for u, err := range cl.FollowInbox(ctx, user, &client.FollowState{}, o) {
		if err == nil {
			now := shown{u.Annotation.Version, u.Member.State.Changed, stateText(u.Member.State)}
			err = printUpdate(a, u, now != printed[u.Stream])
			printed[u.Stream] = now
		}
		if err != nil {
			return unlessInterrupted(ctx, err)
		}
	}
	return nil
}

// printUpdate prints each record and annotation of an update as vipkv watch does, and one line for anything else.
// changed is true if the conversation's own annotation or the private state has changed.
func printUpdate(a *cli.App, u client.Update, changed bool) error {
	line, name := cli.Object{}.Bytes("stream", []byte(u.Stream)), cli.Quote([]byte(u.Stream))
	if u.Left {
		line["kind"] = "left"
		return a.Result(line, "left %s\n", name)
	}
	if u.Reset || changed || len(u.Records)+len(u.Annotations) == 0 {
		if line["kind"] = "update"; u.Reset {
			line["kind"] = "conversation"
		}
		line["unread"], line["head"], line["member"] = u.Unread, headJSON(u.Head), memberJSON(u.Member)
		own := stateText(u.Member.State)
		if own != "" {
			own = ", " + own
		}
		if u.Annotation.Version != 0 {
			line["annotation"], own = annotationJSON(u.Annotation), own+", annotation "+cli.Quote(u.Annotation.Value)
		}
		if err := a.Result(line, "%s %s %d unread%s\n", line["kind"], name, u.Unread, own); err != nil {
			return err
		}
	}
	kinds := map[client.RecordState]client.ChangeKind{client.RecordAppended: client.ChangeAppend,
		client.RecordReplaced: client.ChangeReplace, client.RecordRedacted: client.ChangeRedact}
	changes := make([]client.Change, len(u.Records))
	for i, r := range u.Records {
		changes[i] = client.Change{Kind: kinds[r.State], Version: r.Version, Stream: u.Stream, Record: r}
	}
	for _, v := range u.Annotations {
		changes = append(changes, client.Change{Kind: client.ChangeAnnotation, Version: v.Version, Stream: u.Stream, Annotation: v,
			Deleted: len(v.Value) == 0})
	}
	if err := printChanges(a, changes); err != nil {
		return err
	}
	return printAnnotationSets(a, []byte(u.Stream), u.AnnotationSets)
}

func printAnnotationSets(a *cli.App, stream []byte, sets []client.AnnotationSet) error {
	for _, set := range sets {
		texts := make([]string, len(set.Annotations))
		for i, v := range set.Annotations {
			texts[i] = ownedText(v.User, cli.Quote(v.Value))
		}
		line := cli.Object{"kind": "annotations", "seq": set.Seq, "version": set.Version, "annotations": annotationsJSON(set.Annotations)}
		text := cmp.Or(strings.Join(texts, " "), "(none)")
		if err := a.Result(line.WithText("version").Bytes("stream", stream), "annotations %s %d %s\n", cli.Quote(stream), set.Seq, text); err != nil {
			return err
		}
	}
	return nil
}
