package mvcc

import (
	"bytes"
	"cmp"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file loads members, and the index that is derived from them (see load.go).

// validLoadedMembers checks the members and senders of a stream, and returns their price.
func validLoadedMembers(s *vipkvpb.LoadedStream) (price int, err error) {
	for _, rec := range s.Records {
		if price += len(rec.Sender); rec.Sender != "" {
			err = cmp.Or(err, ValidUser("streams.records.sender", rec.Sender))
		}
	}
	for i, m := range s.Members {
		if err := cmp.Or(validMember("streams.members", m), memberstate.Check("streams.members.state", m.GetState())); err != nil {
			return 0, err
		}
		if m.FirstSeq == 0 || i > 0 && s.Members[i-1].User >= m.User {
			return 0, rpcerr.Invalid("streams.members", "must be ordered by user, without repeats, and each needs a first_seq")
		}
		if price += memberCost(s.Name, m); m.State != nil {
			price += statePrice + len(s.Name) + len(m.User) + m.State.SizeVT()
		}
	}
	return price, err
}

// members writes the members that have no version yet, and counts them in h. It reports whether there were any.
func (l *loader) members(k streamKeys, s *vipkvpb.LoadedStream, h *headRow) (wrote bool, err error) {
	count, cost := int(h.members), int(h.memberBytes)
	for _, m := range s.Members {
		key := k.ofUser(m.User, keys.OfMember)
		f, err := l.stored(key)
		if err != nil {
			return false, err
		} else if f.ts != 0 {
			continue
		}
		ts, err := l.timestamp(m.Version)
		if err != nil {
			return false, err
		}
		stored, err := l.sealMember(k, m, min(m.FirstSeq, h.last+1), ts)
		if err != nil {
			return false, err
		}
		l.set(keys.Version(key, ts), stored)
		if seq := min(m.ReadSeq, h.last); seq > 0 {
			if err := l.moveCursor(cursor{key: k.ofUser(m.User, keys.OfCursor)}, seq); err != nil {
				return false, err
			}
		}
		if err := l.state(k, m, h); err != nil {
			return false, err
		}
		count, cost, h.membersVersion = count+1, cost+memberCost(s.Name, m), max(h.membersVersion, ts)
		l.written++
	}
	wrote, h.members, h.memberBytes = count > int(h.members), uint32(count), uint32(cost)
	return wrote, checkMemberLimits(count, cost)
}

// HasStates reports whether a member of a loaded stream has a private state, which needs the gate version.Threads.
func HasStates(s *vipkvpb.LoadedStream) bool {
	return slices.ContainsFunc(s.GetMembers(), func(m *vipkvpb.Member) bool { return m.GetState() != nil })
}

// state writes the state of a member that is being loaded, if it has one.
func (l *loader) state(k streamKeys, m *vipkvpb.Member, h *headRow) error {
	if m.State == nil {
		return nil
	}
	row := stateRow{key: k.ofUser(m.User, keys.OfState), value: gproto.CloneOf(m.State)}
	row.value.MarkedAtSeq, row.value.HiddenSince = min(m.ReadSeq, h.last), 0
	if memberstate.Clip(row.value, h.last); len(row.value.Hidden) > 0 {
		row.value.HiddenSince = uint64(l.Now)
	}
	for _, n := range row.value.Notices {
		n.MaybeRecalled, h.recalledUpTo = false, max(h.recalledUpTo, n.Seq)
	}
	stored, growth, err := l.sealState(&row)
	// A copy has states of different moments, which together may exceed the limit.
	if total := int(h.stateBytes) + growth; err == nil && total > 2*MaxStateBytes {
		err = rpcerr.TooLarge("stored size of the members' private states", total, 2*MaxStateBytes)
	}
	if err != nil {
		return err
	}
	return l.replaceState(h, &row, stored, l.Now)
}

// IndexOfLoad returns the keys of the index that the rows of a request need, in order. A member gets an entry among
// the joined streams. A sender or annotator gets one among those that were left, by which EraseUser finds the records. Having both is
// harmless, because a sync reports only entries that are newer than its token.
func IndexOfLoad(r *vipkvpb.LoadRequest) (entries [][]byte) {
	for _, s := range r.Streams {
		for _, m := range s.Members {
			entries = append(entries, keys.Joined.Entry(m.User, s.Name))
		}
		entered := map[string]bool{"": true}
		enter := func(user string) {
			if !entered[user] {
				entries, entered[user] = append(entries, keys.Left.Entry(user, s.Name)), true
			}
		}
		for _, rec := range s.Records {
			enter(rec.Sender)
			for _, a := range rec.Annotations.GetItems() {
				enter(a.GetUser())
			}
		}
	}
	slices.SortFunc(entries, bytes.Compare)
	return entries
}

func (c *Command) loadIndex(r *internalpb.LoadIndexRequest) error {
	c.Kind, c.OneRange, c.AddsData = KindWrite, true, true
	for _, entry := range r.Keys {
		c.Spans, c.Price = append(c.Spans, pointSpan(keys.Index(c.Tenant, entry), true)), c.Price+len(entry)+versionOverhead
	}
	c.latchJoinedLists()
	c.run = func(e *eval) (gproto.Message, error) {
		added := map[string]int{} // by family, which for a joined stream is the key of its list's count
		for _, entry := range r.Keys {
			key := keys.Index(e.Tenant, entry)
			if err := e.checkInRange(key); err != nil {
				return nil, err
			}
			last, err := e.lookup(key, 0)
			if err == nil && last.ts == 0 {
				err = e.write(key, &last, &header{kind: kindPut, start: e.Now}, nil, nil)
				added[string(FamilyOf(key))]++
			}
			if err != nil {
				return nil, err
			}
		}
		for _, s := range c.Spans {
			if err := e.adjustJoined(s.Start, added[string(s.Start)]); err != nil {
				return nil, err
			}
		}
		return &internalpb.Empty{}, nil
	}
	return nil
}
