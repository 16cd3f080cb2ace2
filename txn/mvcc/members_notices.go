package mvcc

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file adds the notices of a send to the members' states, and finds those whose records have been recalled.

const (
	// MaxNotified limits each of the two lists of users that a send notifies.
	MaxNotified = 50
	// noticePrice is for a state with a full list of notices, because each notice rewrites the whole row. With a lower price, the
	// sends that share a log entry could write more than a range accepts.
	noticePrice = statePrice + 10*memberstate.MaxNotices
)

// validNotices checks the users that a send notifies. o may be nil.
func validNotices(o *vipkvpb.SendOptions) error {
	if len(o.GetFollowers()) > 0 && label.RootOf(o.Labels) == 0 {
		return rpcerr.Invalid("options.followers", "needs the label of a thread; use notify for other records")
	}
	return cmp.Or(validNotified("options.notify", o.GetNotify()), validNotified("options.followers", o.GetFollowers()))
}

func validNotified(field string, users []string) error {
	if len(users) > MaxNotified {
		return rpcerr.TooLarge("number of users in "+field, len(users), MaxNotified)
	}
	for i, user := range users {
		if err := ValidUser(field, user); err != nil {
			return err
		} else if slices.Contains(users[:i], user) {
			return rpcerr.Invalid(field, "must not repeat a user")
		}
	}
	return nil
}

// priceNotices returns what the notices add to the price of a send.
func priceNotices(stream []byte, o *vipkvpb.SendOptions) (price int) {
	for _, user := range slices.Concat(o.GetNotify(), o.GetFollowers()) {
		price += noticePrice + len(stream) + len(user)
	}
	return price
}

// prepareNotices checks and seals the states that a send by a.sender changes, whose record is going to have the number seq.
// It writes nothing. The result has the form of pendingAppend.rows.
func (a *appender) prepareNotices(seq uint64) (rows [][]byte, err error) {
	o := a.options
	root, total := label.RootOf(o.GetLabels()), int(a.h.stateBytes)
	change := func(user string, edit func(*vipkvpb.MemberState) bool) error {
		row, _, err := a.editState(user)
		if err != nil || !edit(row.value) {
			return err
		}
		stored, growth, err := a.sealState(&row)
		if err == nil && (growth <= 0 || total+growth <= noticeBytesMax) {
			rows, total = append(rows, row.key[len(a.keys.prefix):], stored), total+growth
		}
		return err
	}
	if root != 0 && !o.KeepCursor && a.h.stateBytes != 0 {
		if err := change(a.sender, func(s *vipkvpb.MemberState) bool { return memberstate.ReadThread(s, root, seq) }); err != nil && !isDamage(err) {
			return nil, err
		}
	}
	users := slices.Concat(o.GetNotify(), o.GetFollowers())
	slices.Sort(users) // in the order of the keys, which makes the seeks cheap
	for _, user := range slices.Compact(users) {
		m, err := a.findMember(a.keys, user)
		if err == nil && m != nil && user != a.sender {
			n := &vipkvpb.Notice{Seq: seq, Root: root, Mention: slices.Contains(o.Notify, user)}
			err = change(user, func(s *vipkvpb.MemberState) bool { return memberstate.Notify(s, n, a.h.floor) })
		}
		if err != nil && !isDamage(err) { // the member's own reads report that, and it must not silence the others
			return nil, err
		}
	}
	return rows, nil
}

// publishState writes a row of prepareNotices with a commit timestamp, and updates a.h. It needs no sealer. The caller writes
// the head.
func (a *appender) publishState(key, stored []byte, commit proto.Timestamp) error {
	old, _, err := a.findState(key, &a.h)
	if err != nil {
		return err
	}
	return a.replaceState(&a.h, &old, stored, commit)
}

// notify writes the notices of a send outside a transaction.
func (a *appender) notify(seq uint64) error {
	rows, err := a.prepareNotices(seq)
	if err != nil {
		return err
	}
	return a.publishRows(rows, a.Now)
}

// NewNoticeScan returns the scan that finds out which of a state's notices above a number have been recalled, or nil if the
// head has ruled that out for all.
func NewNoticeScan(stream []byte, s *vipkvpb.MemberState, after uint64) *internalpb.BadgeScan {
	var seqs []uint64
	for _, n := range s.GetNotices() {
		if n.MaybeRecalled && n.Seq > after {
			seqs = append(seqs, n.Seq)
		}
	}
	if len(seqs) == 0 {
		return nil
	}
	return &internalpb.BadgeScan{Stream: stream, Noticed: seqs, FirstSeq: seqs[0], NextSeq: seqs[len(seqs)-1], Badge: &vipkvpb.Badge{}}
}

// scanNoticed advances a scan of NewNoticeScan past its records in this range.
func (e *eval) scanNoticed(s streamKeys, scan *internalpb.BadgeScan, work *uint32) error {
	n, _ := slices.BinarySearch(scan.Noticed, e.seqsInRange(s).lo)
	for _, seq := range scan.Noticed[n:] {
		f, err := e.lookup(s.record(seq), 0)
		var rec storedRecord
		if err == nil && f.kind == kindRecord {
			rec, err = recordOf(&f)
		}
		if err != nil {
			return err
		}
		if *work += uint32(1 + f.size/badgeWorkBytes); f.kind != kindRecord || rec.state == recordRedacted {
			scan.Recalled = append(scan.Recalled, seq)
		}
	}
	if scan.Noticed, scan.NextSeq = scan.Noticed[:n], 0; n > 0 {
		scan.NextSeq = scan.Noticed[n-1]
	}
	return nil
}
