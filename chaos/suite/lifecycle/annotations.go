package lifecycle

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// This file has Conversations.Annotate. Half of the devices ask for annotations, and so does each comparison of a tenant.

// annotate sets, changes or deletes an annotation: of a member, of an imported user, or of the application.
func (s *sequence) annotate() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	key, o := annotationKey{1 + s.rand.Uint64N(st.last+1), user}, client.AnnotateOptions{}
	if visible := st.visible(st.members[user]); len(visible) > 0 && !s.oneIn(6) {
		key.seq = pick(s, visible[0], pick(s, visible...)).seq // the first one may lie in another range than the head
	}
	value := []byte(s.unique("annotation"))
	switch existing := st.annotations.from(st.floor); {
	case len(existing) > 0 && s.oneIn(3):
		key, value = pick(s, existing...), pick(s, value, nil)
	case s.oneIn(4):
		key = annotationKey{seq: pick(s, 0, key.seq)}
	case s.oneIn(6):
		key.user, o.Imported = pick(s, users()...), true
	case s.oneIn(15):
		_, err := t.client.Annotate(s.ctx, name, user, key.seq, make([]byte, 257), o)
		return s.expect(err, tooLarge)
	}
	if version := st.annotations[key].version; s.oneIn(3) {
		o.IfVersion = new(pick(s, version, version, version, 0, version+1))
	}
	return s.annotateIn(t, name, key, value, o)
}

func (s *sequence) annotateIn(t *tenant, name string, key annotationKey, value []byte, o client.AnnotateOptions) bool {
	st, _ := t.stream(name)
	s.logf("%v %s annotate %d as %q with %q, imported %t", t, name, key.seq, key.user, value, o.Imported)
	got, err := t.client.Annotate(s.ctx, name, key.user, key.seq, value, o)
	if !s.expect(err, st.mayAnnotate(key, o)) {
		return false
	}
	s.remember(t)
	t.annotate(name, client.Annotation{Seq: key.seq, User: key.user, Value: value, Version: got.Version})
	s.settle(t, got.Version)
	return true
}

// annotateApart annotates a record, splits it from its head, and annotates it again under a lease. Half of the time, the user
// is erased while that lasts.
func (s *sequence) annotateApart() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	if st.members[user].version == 0 {
		return false
	}
	s.appendTo(t, name, longAppend) // the newest records always stay with the head
	key, o := annotationKey{st.last + 1, user}, client.AnnotateOptions{}
	done := s.annotateIn(t, name, key, []byte(s.unique("before")), o) &&
		s.splitAt(t, keys.StreamRecord(proto.TenantID(t.id), []byte(name), key.seq+1)) &&
		s.annotateIn(t, name, key, []byte(s.unique("after")), o)
	if done && s.oneIn(2) {
		s.erase(t, user, s.now())
	}
	return done
}

// eraseAnnotator restores a tenant in which a user who is no member of a conversation has annotated it. The user is erased
// either in the copy, or in the original before the next backup.
func (s *sequence) eraseAnnotator() bool {
	t, d := s.drawActive(), pick(s, s.destinations...)
	name, st, _ := s.drawMember(t)
	key := annotationKey{max(st.last, 1), s.unique("visitor")}
	if !s.annotateIn(t, name, key, []byte("seen"), client.AnnotateOptions{Imported: true}) {
		return false
	}
	if s.backUpTo(d); !d.held[t] {
		return false
	}
	at, inOriginal := d.windows[t][len(d.windows[t])-1].last, s.oneIn(2)
	if time.Sleep(2 * time.Millisecond); inOriginal {
		s.erase(t, key.user, s.now())
		s.backUpTo(d)
	}
	s.makeRoom(t)
	from := s.fromBackup(d, t, at)
	defer from.Close()
	if made := s.fill(from); !inOriginal {
		s.erase(made, key.user, s.now())
	}
	return true
}

// readAnnotations returns all annotations of a stream.
func (s *sequence) readAnnotations(c *client.Client, name string) (all annotations) {
	for o := (client.ReadOptions{Annotations: true}); ; {
		page, err := c.Read(s.ctx, name, o)
		s.must(err)
		for _, r := range page.Records {
			all, o.After = all.with(r.Annotations...), r.Seq
		}
		if !page.More {
			return all.with(page.Annotation)
		}
	}
}

// judgeAnnotations compares the annotations of a device with those that its user may see, if it has asked for any.
func (s *sequence) judgeAnnotations(d *device, t *tenant) {
	for _, name := range t.conversationsOf(d.user) {
		st, c := t.streams[name], d.copies[name]
		got := annotations{}.with(c.title).with(slices.Concat(slices.Collect(maps.Values(c.annotations))...)...)
		var want []string
		if d.annotated {
			m, shown := st.members[d.user], maps.Clone(st.annotations)
			maps.DeleteFunc(shown, func(key annotationKey, _ annotation) bool { return m.own.hides(key.seq) })
			want = shown.lines(name, max(st.floor, m.firstSeq))
		}
		equalLists(s, fmt.Sprintf("the annotations on the device of %q in %v", d.user, t), got.lines(name, 0), want)
	}
}
