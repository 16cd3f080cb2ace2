package mvcc

import (
	"bytes"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// stepsBeforeSeek is the number of versions of a key to step over one by one before seeking.
const stepsBeforeSeek = 4

// span is an interval [lo, hi) of replicated keys.
type span struct{ lo, hi []byte }

// clip returns the part of [lo, hi) that lies in the range.
func (e *eval) clip(lo, hi []byte) span {
	if bytes.Compare(lo, e.Start) < 0 {
		lo = e.Start
	}
	if len(e.End) > 0 && bytes.Compare(hi, e.End) > 0 {
		hi = e.End
	}
	return span{lo, hi}
}

// scanner visits the keys of a span in one direction and stops on each visible version.
type scanner struct {
	e            *eval
	it           storage.Iter
	at           proto.Timestamp
	reverse      bool
	ok           bool   // the iterator is on an item
	visits       int    // number of keys visited
	readBytes    int    // bytes of the values visited
	limitReached bool   // the command has reached maxScanVisits or maxScanBytes
	key          []byte // replicated key visited last
	reseek       bool   // reverse scans only: advance must seek to the next smaller key
	buf          []byte // reverse scans only: a copy of foundVersion.rest

	// Forward scans only:
	gaps  gapFinder
	newer bool // the key visited last has an intent, or a version above at
}

// next finds the next visible version. done is true at the end of the span. If done is false and f.ts is 0, the command
// has reached its limits.
func (s *scanner) next() (f foundVersion, done bool, err error) {
	for ; s.ok; s.visits++ {
		if s.limitReached = s.visits >= maxScanVisits || s.readBytes >= maxScanBytes; s.limitReached {
			s.gaps.endRun(append(slices.Clip(s.key), 0))
			return foundVersion{}, false, nil
		}
		k, v := s.it.Item()
		s.readBytes += len(v)
		key, _, err := keys.ParseData(k)
		if err != nil {
			return foundVersion{}, false, rpcerr.Integrity(err.Error())
		}
		s.key = append(s.key[:0], key...)
		if s.reverse {
			f, err = s.visitReverse()
		} else if end := s.gaps.skip(key, s.at); end != nil {
			s.ok = s.it.SeekGE(keys.Data(end))
			continue
		} else if f, err = s.visitForward(); s.newer {
			s.gaps.visited(s.key, nil, s.at)
		} else {
			s.gaps.visited(s.key, &f, s.at)
		}
		if err != nil {
			return foundVersion{}, false, err
		}
		if f.exists(s.at.Physical()) {
			s.visits++
			return f, false, nil
		}
		s.advance()
	}
	return foundVersion{}, true, nil
}

// advance moves the iterator to the next key in the direction of the scan, unless it is there already.
func (s *scanner) advance() {
	if !s.ok {
		return
	}
	switch {
	case s.reverse && s.reseek:
		s.ok = s.it.SeekLT(keys.Data(s.key))
	case !s.reverse:
		s.skipKey()
	}
	s.reseek = false
}

// skipKey moves a forward scanner past all versions of its key, unless the iterator is already past them.
func (s *scanner) skipKey() {
	k, _ := s.it.Item()
	key, _, err := keys.ParseData(k)
	if err == nil && bytes.Equal(key, s.key) {
		s.ok = s.it.NextPrefix()
	}
}

// visitForward finds the visible version of the current key and leaves the iterator on it. The iterator begins on the
// key's newest version.
func (s *scanner) visitForward() (foundVersion, error) {
	s.newer = false
	for steps := 0; s.ok; {
		k, v := s.it.Item()
		key, ts, err := keys.ParseData(k)
		if err != nil {
			return foundVersion{}, rpcerr.Integrity(err.Error())
		}
		if !bytes.Equal(key, s.key) {
			return foundVersion{}, nil
		}
		if keys.Split(k) == len(k) { // no timestamp: an intent
			if err := s.e.checkIntent(key, v, s.at); err != nil {
				return foundVersion{}, err
			}
			s.ok, s.newer = s.it.Next(), true
			continue
		}
		f, err := parseItem(k, v)
		if err != nil {
			return foundVersion{}, err
		}
		if ts <= s.at {
			return f, nil
		}
		s.newer = s.newer || ts <= keys.NewestVersion || steps == stepsBeforeSeek // a seek may pass versions
		if steps++; steps > stepsBeforeSeek {
			s.ok = s.it.SeekGE(keys.Version(s.key, s.at))
		} else {
			s.ok = s.it.Next()
		}
	}
	return foundVersion{}, nil
}

// visitReverse finds the visible version of the current key. The iterator begins on the key's oldest version. If the
// key has few versions, visitReverse steps back over them, which leaves the iterator on the previous key. If it has
// more, it seeks, and advance moves to the previous key.
func (s *scanner) visitReverse() (foundVersion, error) {
	var best foundVersion
	for steps := 0; s.ok; steps++ {
		k, v := s.it.Item()
		key, ts, err := keys.ParseData(k)
		if err != nil {
			return foundVersion{}, rpcerr.Integrity(err.Error())
		}
		if !bytes.Equal(key, s.key) {
			return best, nil
		}
		if steps == stepsBeforeSeek {
			return s.seekVisible()
		}
		if keys.Split(k) == len(k) { // no timestamp: an intent
			if err := s.e.checkIntent(key, v, s.at); err != nil {
				return foundVersion{}, err
			}
		} else if ts <= s.at {
			f, err := parseItem(k, v)
			if err != nil {
				return foundVersion{}, err
			}
			s.buf = append(s.buf[:0], f.rest...)
			best, best.rest = f, s.buf
		}
		s.ok = s.it.Prev()
	}
	return best, nil
}

// seekVisible finds the visible version of the current key by a seek. It sets s.reseek, because the seek does not leave
// the iterator on the previous key.
func (s *scanner) seekVisible() (foundVersion, error) {
	s.reseek = true
	prefix := keys.Data(s.key)
	for ok := s.it.SeekGE(prefix); ok; {
		k, v := s.it.Item()
		if n := keys.Split(k); !bytes.Equal(k[:n], prefix) {
			break
		}
		if len(k) == len(prefix) { // no timestamp: an intent
			if err := s.e.checkIntent(s.key, v, s.at); err != nil {
				return foundVersion{}, err
			}
			ok = s.it.SeekGE(keys.Version(s.key, s.at))
			continue
		}
		f, err := parseItem(k, v)
		if err != nil {
			return foundVersion{}, err
		}
		if f.ts <= s.at {
			return f, nil
		}
		ok = s.it.SeekGE(keys.Version(s.key, s.at))
	}
	return foundVersion{}, nil
}

// scan returns the part of the page that lies in the range.
func (e *eval) scan(r *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error) {
	resp := &vipkvpb.ScanResponse{At: uint64(e.Now)}
	lo, hi := plainSpan(e.Tenant, r.Start, r.End)
	if bytes.Compare(lo, hi) >= 0 {
		return resp, nil
	}
	part := e.clip(lo, hi)
	if (r.Reverse && !bytes.Equal(part.hi, hi)) || (!r.Reverse && !bytes.Equal(part.lo, lo)) ||
		bytes.Compare(part.lo, part.hi) >= 0 {
		return nil, errStale()
	}
	lower, upper := keys.DataSpan(part.lo, part.hi)
	it, err := e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, err
	}
	s := &scanner{e: e, it: it, at: e.Now, reverse: r.Reverse}
	if r.Reverse {
		s.ok = it.SeekLT(upper)
	} else {
		s.gaps = gapFinder{known: e.Gaps, run: Gap{Span: Span{Start: part.lo}}}
		if end := s.gaps.skip(part.lo, e.Now); end != nil {
			lower = keys.Data(end)
		}
		s.ok = it.SeekGE(lower)
	}
	done, err := s.page(r, resp)
	if done {
		s.gaps.endRun(part.hi)
	}
	e.foundGaps = s.gaps.found
	if closeErr := it.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, err
	}
	e.resume, e.limitReached = e.scanResume(s, r, part, done), s.limitReached
	return resp, nil
}

// page adds items to the response. done is true when it has read the range's whole part of the span.
func (s *scanner) page(r *vipkvpb.ScanRequest, resp *vipkvpb.ScanResponse) (done bool, err error) {
	limit, bytesLeft := pageLimits(r, defaultScanItems)
	prevKey := []byte(nil)
	for {
		f, done, err := s.next()
		if err != nil || done || f.ts == 0 {
			return done, err
		}
		userKey, err := plainUserKey(s.e.Tenant, s.key)
		if err != nil {
			return false, err
		}
		item, err := s.e.item(userKey, s.key, &f, r.KeysOnly)
		if err != nil {
			return false, err
		}
		if bytesLeft -= itemBytes(item); bytesLeft < 0 && len(resp.Items) > 0 {
			s.key = append(s.key[:0], prevKey...) // the item does not fit; resume after prevKey
			return false, nil
		}
		resp.Items = append(resp.Items, item)
		if len(resp.Items) == limit || bytesLeft <= 0 {
			return false, nil
		}
		prevKey = append(prevKey[:0], s.key...)
		s.advance()
	}
}

// scanResume returns the key from which the scan continues, as the client's key. This is the first unread key in
// a forward scan, and the exclusive end of the unread span in a reverse scan. It is nil if the request's span has been
// read.
func (e *eval) scanResume(s *scanner, r *vipkvpb.ScanRequest, part span, done bool) []byte {
	lo, hi := plainSpan(e.Tenant, r.Start, r.End)
	next := part.hi
	if r.Reverse {
		next = part.lo
	}
	if !done {
		next = bytes.Clone(s.key)
		if !r.Reverse {
			next = append(next, 0)
		}
	}
	if (!r.Reverse && bytes.Compare(next, hi) >= 0) || (r.Reverse && bytes.Compare(next, lo) <= 0) {
		return nil
	}
	return bytes.Clone(next[keys.TenantLength+1:])
}
