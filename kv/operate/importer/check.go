package importer

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/text/unicode/norm"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// This file has the checks that all formats share, and that need only the file.

// The limits of the store, in bytes.
const (
	tenantBytesMax       = 63
	conversationBytesMax = 1024
	clientIDBytesMax     = 256
	userBytesMax         = 128
)

// seen is what the reader remembers of earlier messages.
type seen struct {
	tenants   map[string]string // the first name, by the name without punctuation at its end
	spellings digestTable       // a hash of the first name of each conversation, by tenant and normalised name
	times     digestTable       // the newest original time of each conversation, and its line
	ids       digestTable       // with reader.uniqueIDs: the line of each client id of each conversation
	authors   authors           // with reader.members
}

func (s *seen) close() {
	s.spellings.close()
	s.times.close()
	s.ids.close()
	s.authors.close()
}

// errEnough ends the reading once reader.problems is full.
var errEnough = errors.New("too many bad lines")

// tolerate takes the error of one message. If the reader lists bad lines, it notes the error and returns nil.
func (r *reader) tolerate(err error) error {
	e, ok := errors.AsType[*Error](err)
	if !ok || r.problemsMax <= 1 || e.Kind != Malformed && e.Kind != Invalid {
		return err
	}
	if r.problems = append(r.problems, e); len(r.problems) >= r.problemsMax {
		return errEnough
	}
	return nil
}

// checkNames fails unless the store accepts the names and ids of a message.
func (r *reader) checkNames(m message) error {
	for _, f := range []struct {
		name, value string
		max         int
	}{{"tenant", m.tenant, tenantBytesMax}, {"conversation", m.conversation, conversationBytesMax}, {"client_id", m.clientID, clientIDBytesMax}} {
		if f.value == "" {
			return r.malformed(m.line, "field %q is empty", f.name)
		} else if len(f.value) > f.max {
			return r.malformed(m.line, "field %q has %d bytes, the limit is %d", f.name, len(f.value), f.max)
		}
	}
	if len(m.sender) > userBytesMax {
		return r.malformed(m.line, "the sender has %d bytes, the limit is %d", len(m.sender), userBytesMax)
	}
	if invalid, ok := errors.AsType[*rpcerr.InvalidArgumentError](tenant.CheckName(m.tenant)); ok {
		return &Error{Invalid, fmt.Sprintf("%s: tenant %q: %v", m.place(), m.tenant, invalid), ""}
	}
	return nil
}

// pass checks a message with valid names against the earlier ones, and passes it to r.emit. at is its own time. After a bad
// line, nothing is passed on any more, because the positions of the later messages are unknown.
func (r *reader) pass(m message, at time.Time) (err error) {
	if err := r.checkSpelling(m); err != nil {
		return err
	}
	if r.uniqueIDs {
		if err := r.checkID(m); err != nil {
			return err
		}
	}
	if r.times == TimesOriginal {
		if m.timeMs, err = r.originalTime(m, at); err != nil {
			return err
		}
	}
	if len(r.problems) > 0 {
		return nil
	}
	return r.emit(m)
}

// checkSpelling warns if the name of a message's tenant or conversation looks like another name of the file. Names are
// bytes, so the two stay apart.
func (r *reader) checkSpelling(m message) error {
	if r.seen.tenants == nil {
		r.seen.tenants = make(map[string]string)
	}
	if looks := strings.TrimRight(m.tenant, "._-"); r.seen.tenants[looks] == "" {
		r.seen.tenants[strings.Clone(looks)] = strings.Clone(m.tenant) // a cell keeps its whole row in memory
	} else if r.seen.tenants[looks] != m.tenant {
		r.warn(m.line, "the tenant differs from an earlier one only in punctuation at its end, and becomes a tenant of its own")
	}
	looks, name := keyOf(m.tenant, norm.NFC.String(strings.TrimSpace(m.conversation))), xxhash.Sum64String(m.conversation)
	var first [1]uint64
	found, err := r.seen.spellings.get(looks, first[:])
	if err == nil && !found {
		return r.seen.spellings.put(looks, name)
	}
	if err == nil && first[0] != name {
		r.warn(m.line, "the conversation differs from an earlier one only in space or in how an accent is encoded, "+
			"and becomes a stream of its own")
	}
	return err
}

// checkID fails if an earlier message of the conversation has the same client id.
func (r *reader) checkID(m message) error {
	key := keyOf(m.tenant, m.conversation, m.clientID)
	var line [1]uint64
	if found, err := r.seen.ids.get(key, line[:]); err != nil {
		return err
	} else if found {
		return repeatedID(m.where(), m, fmt.Sprintf("line %d", line[0]))
	}
	return r.seen.ids.put(key, uint64(m.line))
}

// originalTime returns a message's time in milliseconds. It fails unless a stream accepts that after the earlier ones (I5).
func (r *reader) originalTime(m message, at time.Time) (ms int64, err error) {
	const remedy = "--times import gives the records the time of the import"
	if at.Year() > 9999 || at.After(time.Now()) || at.Year() < 1970 || at.UnixMilli() <= 0 {
		return 0, &Error{Invalid, fmt.Sprintf("%s: the time %s lies in the future, or not after the beginning of 1970",
			m.where(), timeText(at)), "check --time-zone and this machine's clock; " + remedy}
	}
	key, ms := keyOf(m.tenant, m.conversation), at.UnixMilli()
	var newest [2]uint64
	if _, err := r.seen.times.get(key, newest[:]); err != nil {
		return 0, err
	}
	if before := int64(newest[0]); ms < before {
		return 0, &Error{Invalid, fmt.Sprintf("%s: the time goes backwards, from %s at line %d to %s", m.where(),
			timeText(time.UnixMilli(before)), newest[1], timeText(at)), "sort the messages by time, the oldest first; " + remedy}
	}
	return ms, r.seen.times.put(key, uint64(ms), uint64(m.line))
}

func timeText(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z") }
