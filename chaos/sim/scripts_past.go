package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// ackedWrite is an acknowledged write of the scripts "followers" and "barrier", which read at past timestamps.
type ackedWrite struct {
	version uint64
	time    int64 // virtual time of the acknowledgement, in ns
}

func pastKeys() [][]byte { return [][]byte{[]byte("a/past"), []byte("m/past"), []byte("z/past")} }

// overwrite writes the first one, two or three of pastKeys in one transaction.
func (s *script) overwrite(ctx context.Context, n int64) error {
	var t client.Transaction
	for _, key := range pastKeys()[:1+n%3] {
		t.Mutations = append(t.Mutations, client.Mutation{Key: key, Value: fmt.Append(nil, n)})
	}
	w, err := s.Commit(ctx, t)
	if err == nil {
		s.writes = append(s.writes, ackedWrite{w.Version, s.c.k.now})
	}
	return err
}

// newestAckedBy returns the greatest version in s.writes that was acknowledged by the given time.
func (s *script) newestAckedBy(time int64) (version uint64) {
	for _, a := range s.writes {
		if a.time <= time {
			version = max(version, a.version)
		}
	}
	return version
}

// reader is a client that reads either from leaders or from followers.
type reader interface {
	BatchGet(ctx context.Context, keys [][]byte, at uint64) ([]client.Item, uint64, error)
	ScanPage(ctx context.Context, o client.ScanOptions) (client.ScanPage, error)
}

// readText reads pastKeys or, depending on the round n, a page of the tenant's first or last keys. It returns the items
// as text, and the timestamp of the read.
func readText(ctx context.Context, r reader, n int64, at uint64) (out string, _ uint64, err error) {
	var page client.ScanPage
	if n%5 < 3 {
		page.Items, page.At, err = r.BatchGet(ctx, pastKeys(), at)
	} else {
		page, err = r.ScanPage(ctx, client.ScanOptions{At: at, Limit: 20, Reverse: n%5 == 3})
	}
	for _, item := range page.Items {
		out += fmt.Sprintf("%q@%d=%.20q ", item.Key, item.Version, item.Value)
	}
	return out, page.At, err
}

// readFollower reads from a follower. Depending on the round n, it sets only MaxStaleness, or also sets MinAt to the
// newest write, or reads at exactly that write's version. The timestamp of the read must satisfy these options, and the
// leaders must return the same data at that timestamp.
func (s *script) readFollower(ctx context.Context, n int64) error {
	staleness, newest := []int64{0, 100 * ms, sec, 60 * sec}[n%4], s.newestAckedBy(s.c.k.now)
	o := client.FollowerOptions{MaxStaleness: time.Duration(staleness)}
	at, least := uint64(0), s.newestAckedBy(s.c.k.now-staleness)
	switch n % 7 {
	case 0, 1:
		o.MinAt, least = newest, newest
	case 2, 3:
		at = newest
	}
	got, at, err := readText(ctx, s.Followers(o), n, at)
	if err != nil {
		return err
	}
	s.expect(at >= least, "a follower read with %+v is at %d, before the write at %d", o, at, least)
	want, _, err := readText(ctx, s.Client, n, at)
	s.expect(err != nil || got == want, "at %d, followers show %s, and leaders %s", at, got, want)
	return err
}

// writeAndReadFollower reads from a follower just after a write, which the follower may not have applied yet.
func (s *script) writeAndReadFollower(ctx context.Context, n int64) error {
	return errors.Join(s.overwrite(ctx, n), s.readFollower(ctx, n))
}

// holdBarrier sets a barrier, which holds back garbage collection, at the version of the first write. Once that version
// is below the safe point, this fails, and holdBarrier uses the newest write instead. Leaders and followers must then
// return the same data at the barrier for 8 s. That is longer than the smallest UpperOptions.HistoryNS, so without the
// barrier the data could be collected.
func (s *script) holdBarrier(ctx context.Context, n int64) error {
	if len(s.writes) == 0 {
		return errors.New("nothing is written yet")
	}
	owner, at := fmt.Sprint(n), s.writes[0].version
	if s.SetBarrier(ctx, owner, at, time.Hour) != nil {
		at = s.newestAckedBy(s.c.k.now)
		if err := s.SetBarrier(ctx, owner, at, time.Hour); err != nil {
			return err
		}
	}
	readers, first := []reader{s.Client, s.Followers(client.FollowerOptions{})}, ""
	for i := 0; i < 16 && !s.c.stopped; i++ {
		got, _, err := readText(ctx, readers[i%2], n, at)
		_, refused := errors.AsType[*rpcerr.BelowSafePointError](err)
		first = cmp.Or(first, got)
		s.expect(!refused && (err != nil || got == first),
			"reads at the barrier %d returned first %s, then %s: %v", at, first, got, err)
		_ = s.proc.Sleep(ctx, time.Second/2)
	}
	// The pause lets the safe point pass the first write.
	return errors.Join(s.ReleaseBarrier(ctx, owner, at), s.proc.Sleep(ctx, 2*time.Second))
}
