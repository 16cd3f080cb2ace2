package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The limits of one ResealRequest, which it may exceed by one version. The smaller ones apply from the first stale
// version on, because that span is latched and written.
const (
	resealScanBytes, resealScanVersions   = 4 << 20, 10_000
	resealWriteBytes, resealWriteVersions = 256 << 10, 1000
)

// Resealer is a Sealer with several data keys, whose ids grow with each rotation.
type Resealer interface {
	Sealer
	// ActiveDEK returns the id of the key that seals.
	ActiveDEK() uint32
	// SealedBy returns the id of an envelope's key, or 0 if the envelope is malformed.
	SealedBy(envelope []byte) uint32
	// Reseal appends an envelope with the same content and length, sealed with the active key.
	Reseal(dst []byte, m storage.Meta, envelope []byte) ([]byte, error)
}

// reseal parses a step of a key rotation. A version is stale if its data key is older than r.Dek.
//
// The read finds the next stale versions without holding latches. It waits for the writes in flight, which may have
// been sealed before the new key became active. A stale intent makes it fail with a *LockedError, so a complete pass
// leaves none. But an intent on a stream's head may have become records behind the pass, so a second pass must follow.
//
// The write replaces the envelopes of the versions that the read has found. Keys, timestamps and sizes stay the same, so
// no read or round can tell. It takes a removal number, so that it cannot put back a version that a Walk has removed.
func (c *Command) reseal(r *internalpb.ResealRequest) error {
	first, _, err := keys.ParseData(r.From)
	if err != nil || !bytes.HasPrefix(first, keys.TenantPrefix(c.Tenant)) {
		return rpcerr.Invalid("reseal.from", "must be an engine key of the tenant")
	}
	c.Kind, c.Spans = KindSnapshot, []Span{{Start: first, End: tenantLimit(c.Tenant)}}
	c.run = func(e *eval) (gproto.Message, error) { return e.reseal(first, r) }
	if len(r.Last) == 0 {
		return nil
	}
	last, _, err := keys.ParseData(r.Last)
	if err != nil || !bytes.HasPrefix(last, keys.TenantPrefix(c.Tenant)) || keys.Compare(r.Last, r.From) < 0 {
		return rpcerr.Invalid("reseal.last", "must be an engine key of the tenant, and not below from")
	}
	end := pointSpan(last, true).End
	if prefix, _, isStream := splitStreamKey(last); isStream {
		end = streamEnd(bytes.Clone(prefix)) // writes to a stream latch its head, which follows its records
	}
	c.Kind, c.Spans = KindWrite, []Span{{Start: first, End: end, Write: true}}
	c.Erases, c.OwnEntry, c.AddsData, c.Price = true, true, true, resealWriteBytes
	return nil
}

// resealStep is the evaluation of a ResealRequest.
type resealStep struct {
	*eval
	req    *internalpb.ResealRequest
	sealer Resealer
	resp   *internalpb.ResealResponse
	// The versions and bytes since the beginning, or since the first stale version if there is one.
	versions, bytes int
	firstStale      []byte
}

func (e *eval) reseal(first []byte, r *internalpb.ResealRequest) (*internalpb.ResealResponse, error) {
	if err := e.checkInRange(first); err != nil {
		return nil, err
	}
	sealer, ok := e.Sealer.(Resealer)
	if !ok || sealer.ActiveDEK() < r.Dek {
		return nil, errors.New("the leader of the range does not seal with the new data key")
	}
	s := &resealStep{eval: e, req: r, sealer: sealer, resp: &internalpb.ResealResponse{}}
	end := tenantLimit(e.Tenant)
	if len(e.End) > 0 && bytes.Compare(e.End, end) < 0 {
		end, s.resp.Next = e.End, keys.Data(e.End)
	}
	it, err := e.iter()
	if err != nil {
		return nil, err
	}
	upper := keys.Data(end)
	for ok := it.SeekGE(r.From); ok; ok = it.Next() {
		k, v := it.Item()
		if keys.Compare(k, upper) >= 0 {
			break
		}
		if s.endsBefore(k) {
			s.resp.Next = bytes.Clone(k)
			break
		}
		if err := s.visit(k, v); err != nil {
			return nil, err
		}
	}
	if s.firstStale != nil {
		s.resp.Next = s.firstStale
	}
	return s.resp, nil
}

func (s *resealStep) writes() bool { return len(s.req.Last) > 0 }

// endsBefore reports whether the step leaves an engine key to the next one.
func (s *resealStep) endsBefore(k []byte) bool {
	if s.writes() && keys.Compare(k, s.req.Last) > 0 {
		return true
	}
	if s.writes() || s.firstStale != nil {
		return s.versions >= resealWriteVersions || s.bytes >= resealWriteBytes
	}
	return s.versions >= resealScanVersions || s.bytes >= resealScanBytes
}

func (s *resealStep) visit(k, v []byte) error {
	key, ts, err := keys.ParseData(k)
	if err != nil {
		return rpcerr.Integrity(err.Error())
	}
	var h header
	var envelope []byte
	switch {
	case ts != 0:
		h, envelope, err = s.staleEnvelope(key, v)
	case !s.writes(): // the read has checked the intents in the span of a write
		err = s.checkIntentIsFresh(key, v)
	}
	switch {
	case err != nil:
		return err
	case envelope == nil:
	case s.writes():
		fresh, err := s.sealer.Reseal(append(make([]byte, 0, len(v)), v[:len(v)-len(envelope)]...), h.meta(key), envelope)
		if err != nil {
			return fmt.Errorf("reseal a value: %w", err)
		}
		s.batch.Set(k, fresh)
		s.resp.Resealed++
	default:
		if s.firstStale == nil {
			s.firstStale, s.versions, s.bytes = bytes.Clone(k), 0, 0
		}
		s.resp.Last = append(s.resp.Last[:0], k...)
	}
	s.versions, s.bytes = s.versions+1, s.bytes+len(k)+len(v)
	if s.firstStale == nil {
		s.resp.Bytes += uint64(len(k) + len(v))
	}
	return nil
}

func (s *resealStep) isStale(envelope []byte) bool { return s.sealer.SealedBy(envelope) < s.req.Dek }

// staleEnvelope returns the envelope at the end of a stored version, or nil if there is none or it is not stale.
func (s *resealStep) staleEnvelope(key, stored []byte) (h header, envelope []byte, err error) {
	f, err := parseStored(0, stored)
	if err == nil {
		envelope, err = envelopeOf(key, &f)
	}
	if err != nil || len(envelope) == 0 || !s.isStale(envelope) {
		return h, nil, err
	}
	return f.header, envelope, nil
}

// checkIntentIsFresh returns a *LockedError if an intent holds a stale version.
func (s *resealStep) checkIntentIsFresh(key, stored []byte) error {
	envelopes, err := Envelopes(keys.Data(key), stored)
	if err != nil || !slices.ContainsFunc(envelopes, s.isStale) {
		return err
	}
	in, err := parseIntent(stored)
	if err != nil {
		return err
	}
	return in.lockedError(key)
}
