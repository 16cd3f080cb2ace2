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
	spellings digestTable       // a hash of the first name of each conversation and sender, by tenant and normalised name
	times     digestTable       // the time of each conversation's last message, and its line
	ids       digestTable       // with reader.uniqueIDs: the line of each client id of each conversation
	authors   authors           // with reader.members
	madeIDs   digestTable       // with reader.makeIDs: how often makeID has used each prefix
	sorter    sorter            // with reader.sort
}

func (s *seen) close() {
	s.spellings.close()
	s.times.close()
	s.ids.close()
	s.authors.close()
	s.madeIDs.close()
	s.sorter.close()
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
		if f.value == "" && (f.name != "client_id" || !r.makeIDs) {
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
		if m.timeMs, err = originalTime(m, at); err != nil {
			return err
		}
	}
	if err := r.checkOrder(m, at); err != nil || len(r.problems) > 0 {
		return err
	}
	return r.emit(m)
}

// checkSpelling warns if the name of a message's tenant, conversation or sender looks like another name of the file. Names are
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
	for _, n := range []struct{ kind, name, becomes string }{{"conversation", m.conversation, "stream"}, {"sender", m.sender, "user"}} {
		looks, name := keyOf(m.tenant, n.kind, normalised(n.name)), xxhash.Sum64String(n.name)
		first := [1]uint64{name}
		found, err := r.seen.spellings.get(looks, first[:])
		if err == nil && !found {
			err = r.seen.spellings.put(looks, name)
		}
		if err != nil {
			return err
		} else if first[0] != name {
			r.warn(m.line, "the "+n.kind+" differs from an earlier one only in letter case, space, final punctuation or the form of a letter, "+
				"and becomes a "+n.becomes+" of its own")
		}
	}
	return nil
}

// normalised returns one text for the names that people take for the same.
func normalised(name string) string {
	return strings.ToLower(strings.TrimRight(strings.Join(strings.Fields(norm.NFKC.String(name)), " "), ".,;。"))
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

// originalTime returns a message's time in milliseconds. It fails unless a stream accepts that.
func originalTime(m message, at time.Time) (ms int64, err error) {
	if at.Year() > 9999 || at.After(time.Now()) || at.Year() < 1970 || at.UnixMilli() <= 0 {
		return 0, &Error{Invalid, fmt.Sprintf("%s: the time %s lies in the future, or not after the beginning of 1970",
			m.where(), timeText(at)), "check --time-zone and this machine's clock; " + importTimesHint}
	}
	return at.UnixMilli(), nil
}

func timeText(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z") }
