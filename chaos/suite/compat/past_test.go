package compat_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	pastPrefix  = "past/" // of the streams that fillPast writes
	rememberFor = 7 * 24 * time.Hour
)

// fillPast gives the tenant a history of its own, and makes each kind of change to streams.
func (f filler) fillPast(admin *client.Admin) {
	ctx := f.t.Context()
	f.History = 24 * time.Hour
	must(f.t, admin.SetTenantHistory(ctx, f.Name, f.History))
	start, err := f.c.Changes(ctx, client.StreamPrefix(pastPrefix), client.ChangesOptions{})
	must(f.t, err)
	f.Token = start.Token

	edited := f.append(pastPrefix+"edited", "past", 5)
	f.edit(edited)
	f.truncate(edited, 1)
	f.retain(edited)
	f.deleteStream(f.append(pastPrefix+"deleted", "past", 2))
	old := f.append(pastPrefix+"again", "past", 2)
	f.deleteStream(old)
	f.append(old.Name, "again", 2)

	const changes = 5 + 4 + 3 + 5
	if f.Changes = reader(f).changes(); len(f.Changes) != changes {
		f.t.Fatalf("a watch has %d of %d changes: %q", len(f.Changes), changes, f.Changes)
	}
}

func (f filler) deleteStream(s *stream) {
	_, err := f.c.DeleteStream(f.t.Context(), s.Name, s.Epoch)
	must(f.t, err)
	f.Streams = slices.DeleteFunc(f.Streams, func(known *stream) bool { return known == s })
}

// changes returns what a watch delivers after tenant.Token, in the form of tenant.Changes.
func (r reader) changes() (lines []string) {
	for batch := (client.Batch{Token: r.Token, More: true}); batch.More; {
		var err error
		batch, err = r.c.Changes(r.t.Context(), client.StreamPrefix(pastPrefix),
			client.ChangesOptions{WatchOptions: client.WatchOptions{Token: batch.Token}})
		must(r.t, err)
		for _, c := range batch.Changes {
			lines = append(lines, fmt.Sprintf("%d %v %s: record %d %q %q %v, truncated %t, floor %d, keep %v", c.Version, c.Kind,
				c.Stream, c.Record.Seq, c.Record.ClientID, c.Record.Body, c.Record.State, c.Truncated, c.FloorSeq, c.Keep))
		}
	}
	slices.Sort(lines)
	return lines
}

// checkPast checks the tenant's history and default retention, and continues its watch, if it has one.
func (r reader) checkPast(admin *client.Admin) {
	history, err := admin.TenantHistory(r.t.Context(), r.Name)
	if err != nil || history != r.History {
		r.t.Errorf("%s: the history is %v, %v; want %v", r.Name, history, err, r.History)
	}
	info, err := admin.GetTenant(r.t.Context(), r.Name)
	if err != nil || info.KeepMs != r.Keep.Milliseconds() {
		r.t.Errorf("%s: the tenant is %v, %v; want the default retention %v", r.Name, info, err, r.Keep)
	}
	if r.Token == nil {
		return
	}
	if got := r.changes(); !slices.Equal(got, r.Changes) {
		r.t.Errorf("%s: the watch delivers\n%q\nwant\n%q", r.Name, got, r.Changes)
	}
}

// appendRemembered appends always the same record to a stream, and has its client id remembered.
func (f filler) appendRemembered() ([]client.Record, client.Appended) {
	records := []client.Record{{ClientID: "offline", Body: []byte("sent from a train")}}
	done, err := f.c.Append(f.t.Context(), "remembered", records, client.AppendOptions{Remember: rememberFor})
	must(f.t, err)
	return records, done
}

// fillConversations sets a default retention, and leaves a remembered id whose record is truncated.
func (f filler) fillConversations(admin *client.Admin) {
	f.Keep, f.Remembers = 20*year, true
	must(f.t, admin.SetTenantRetention(f.t.Context(), f.Name, f.Keep))
	records, done := f.appendRemembered()
	f.truncate(f.appended("remembered", records, done), 1)
}

func (r reader) checkRemembered() {
	if !r.Remembers {
		return
	}
	if _, done := filler(r).appendRemembered(); !done.Duplicate || done.FirstSeq != 1 {
		r.t.Errorf("%s: the remembered append is not recognised: %+v", r.Name, done)
	}
}
