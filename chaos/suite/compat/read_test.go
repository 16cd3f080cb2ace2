package compat_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
)

// reader compares a tenant's data with what was written.
type reader filler

func (w write) matches(item client.Item) bool {
	return bytes.Equal(item.Key, w.Key) && bytes.Equal(item.Value, w.Value) && item.Version == w.Version &&
		item.Expires.Equal(w.Expires)
}

// newest returns the last write of each key, in the order of the keys.
func (r reader) newest() []write {
	byKey := map[string]write{}
	for _, w := range r.Writes {
		byKey[string(w.Key)] = w
	}
	return slices.SortedFunc(maps.Values(byKey), func(a, b write) int { return bytes.Compare(a.Key, b.Key) })
}

// checkKeys reads each key, and scans all of them.
func (r reader) checkKeys() {
	var live []write
	for _, w := range r.newest() {
		item, err := r.c.Get(r.t.Context(), w.Key)
		if w.Deleted || !w.Expires.IsZero() && w.Expires.Before(time.Now()) {
			if !errors.Is(err, client.ErrNotFound) {
				r.t.Errorf("%s: key %q is back: %+v, %v", r.Name, w.Key, item, err)
			}
			continue
		}
		if live = append(live, w); err != nil || !w.matches(item) {
			r.t.Errorf("%s: key %q is %+v, %v; want %+v", r.Name, w.Key, item, err, w)
		}
	}
	var scanned []client.Item
	for item, err := range r.c.Scan(r.t.Context(), client.ScanOptions{}) {
		must(r.t, err)
		scanned = append(scanned, item)
	}
	if len(live) == 0 || !slices.EqualFunc(live, scanned, write.matches) {
		r.t.Errorf("%s: the %d keys of a scan are not the %d that were written", r.Name, len(scanned), len(live))
	}
}

// checkVersions reads each write at its own timestamp, and looks for the barrier.
func (r reader) checkVersions() {
	for _, w := range r.Writes {
		item, err := r.c.GetAt(r.t.Context(), w.Key, w.Version)
		if w.Deleted && !errors.Is(err, client.ErrNotFound) || !w.Deleted && (err != nil || !w.matches(item)) {
			r.t.Errorf("%s: key %q at %d is %+v, %v; want %+v", r.Name, w.Key, w.Version, item, err, w)
		}
	}
	barriers, _, err := r.c.Barriers(r.t.Context())
	if err != nil || len(barriers) != 1 || barriers[0].At != r.Barrier {
		r.t.Errorf("%s: the barriers are %+v, %v; want one at %d", r.Name, barriers, err, r.Barrier)
	}
}

func (r reader) checkStreams() {
	ctx, heads := r.t.Context(), map[string]client.Head{}
	for named, err := range r.c.Streams(ctx, "") {
		must(r.t, err)
		heads[named.Name] = named.Head
	}
	if len(heads) != len(r.Streams) || len(heads) == 0 {
		r.t.Errorf("%s has %d streams, want %d", r.Name, len(heads), len(r.Streams))
	}
	for _, s := range r.Streams {
		h := heads[s.Name]
		if h.FloorSeq != s.Floor || h.LastSeq != s.Last || h.Keep != s.Keep || !bytes.Equal(h.Epoch, s.Epoch) {
			r.t.Errorf("%s: the head of %q is %+v; want %d to %d, %v, %v", r.Name, s.Name, h, s.Floor, s.Last, s.Keep, s.Epoch)
		}
		var records []record
		for rec, err := range r.c.Records(ctx, s.Name, client.ReadOptions{After: s.Floor - 1}) {
			must(r.t, err)
			records = append(records, record{rec.Seq, rec.ClientID, rec.Body, rec.Version, rec.State.String()})
		}
		if got, want := fmt.Sprint(records), fmt.Sprint(s.Records); got != want {
			r.t.Errorf("%s: stream %q has\n%s\nwant\n%s", r.Name, s.Name, got, want)
		}
	}
}

// checkRetries repeats writes. Their request ids and client ids must show that they have taken effect already.
func (r reader) checkRetries() {
	for _, w := range r.newest() {
		if w.RequestID == nil {
			continue
		}
		done, err := r.c.Put(r.t.Context(), w.Key, w.Value, client.PutOptions{RequestID: client.RequestID(w.RequestID)})
		if err != nil || !done.Duplicate || done.Version != w.Version {
			r.t.Errorf("%s: the retried put of %q: %+v, %v", r.Name, w.Key, done, err)
		}
	}
	for _, s := range r.Streams {
		if len(s.Records) == 0 || s.Records[0].ClientID == "" {
			continue
		}
		first := s.Records[0]
		done, err := r.c.Append(r.t.Context(), s.Name,
			[]client.Record{{ClientID: first.ClientID, Body: first.Body}}, client.AppendOptions{})
		if err != nil || !done.Duplicate || done.FirstSeq != first.Seq {
			r.t.Errorf("%s: the retried append to %q: %+v, %v", r.Name, s.Name, done, err)
		}
	}
}

// checkRole checks that tenant.Reader, if there is one, and a token of tenant.Signer have the rights of their role and
// no others.
func (r reader) checkRole() {
	if r.Reader == "" {
		return
	}
	signer, err := token.ParseSigner(r.Signer)
	must(r.t, err)
	signed, err := signer.Sign("reader", time.Now(), 5*time.Minute)
	must(r.t, err)
	for kind, credential := range map[string]string{"credential": r.Reader, "token": signed} {
		for key, want := range map[string]codes.Code{"counter": codes.OK, "versions": codes.PermissionDenied} {
			if _, err := r.c.WithCredential(credential).Get(r.t.Context(), []byte(key)); status.Code(err) != want {
				r.t.Errorf("%s: a get of %q with the reader's %s: %v, want %v", r.Name, key, kind, err, want)
			}
		}
	}
}

// checkRefused requires that a client's credential is revoked, or that its tenant is suspended.
func checkRefused(t *testing.T, c *client.Client) {
	_, err := c.Get(t.Context(), []byte("counter"))
	if _, suspended := errors.AsType[*rpcerr.TenantStateError](err); !suspended && status.Code(err) != codes.Unauthenticated {
		t.Errorf("a read that must be refused: %v", err)
	}
}
