package mvcc

import (
	"bytes"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the members, cursors and states of rounds.

func (r *roundReader) backsUpMembers() bool {
	return r.req.Backup == vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS
}

// visitMembers is visit for the keys of a stream that the round passes over because of its interest in members, or its
// lack of one, and for cursors and states. handled is false for all other keys. after is as in visit.
func (r *roundReader) visitMembers(key []byte, after proto.Timestamp) (ok, handled bool, err error) {
	row := key[len(r.stream.prefix):]
	var next []byte
	switch ofMember := isMemberRow(row); {
	case ofMember && row[len(row)-1] == keys.OfState && !r.backsUpMembers() && !r.req.States:
		if r.work >= maxScanVisits { // otherwise the page ends elsewhere, because its token would tell whose state has changed
			r.lastKey, r.lastVersion = key, r.Now
		}
		return r.iter.NextPrefix(), true, nil
	case r.req.LaterErasures && ofMember && row[len(row)-1] == keys.OfMember:
		f, err := parseItem(r.iter.Item())
		if err == nil && f.ts > r.Now {
			err = r.addErasure(key, after)
		}
		return false, err != nil || r.full, err
	case ofMember && row[len(row)-1] != keys.OfMember && (r.backsUpMembers() || r.req.Cursors):
		if err := r.addCursor(key, after); err != nil || r.full {
			return false, true, err
		}
		next = append(bytes.Clone(key), 0)
	case !r.backsUpMembers() && (!ofMember || r.req.Members || r.req.Cursors):
		return false, false, nil
	case !r.backsUpMembers():
		next = r.stream.row(rowMembers + 1)
	case !ofMember:
		if next = r.stream.row(rowMembers); bytes.Compare(key, next) >= 0 {
			next = streamEnd(r.stream.prefix)
		}
	default:
		err := r.addErasure(key, after)
		return false, err != nil || r.full, err
	}
	r.lastKey, r.lastVersion = key, r.Now
	return r.iter.SeekGE(keys.Data(next)), true, nil
}

// addCursor adds the changes of a cursor, on whose newest version the iterator stands. A cursor has at most one position
// for each membership, and a tombstone for each removal. A watch gets only the position in the present membership. A backup
// gets all versions, with 0 for a tombstone. A position after the round's end stands in for the one that it has replaced.
//
// The same goes for a state. But a membership without one leaves no tombstone, so only a state that began by the round's end
// may stand in.
func (r *roundReader) addCursor(key []byte, after proto.Timestamp) error {
	var changes []*vipkvpb.Change // the newest first
	for ok, prefix := true, keys.Data(key); ok && isVersionOf(r.iter, prefix); ok = r.backsUpMembers() && r.iter.Next() {
		f, err := parseItem(r.iter.Item())
		if err != nil {
			return err
		}
		later := f.ts > r.Now
		if f.ts = min(f.ts, r.Now); f.ts <= after || later && !r.backsUpMembers() {
			break
		}
		if r.work++; f.ts == r.Now {
			changes = nil // they belong to later memberships
		}
		if began := f.kind != kindPut || !later || f.start <= r.Now; began && (f.kind != kindTombstone || !later && r.req.From != 0) {
			c, err := r.change(key, &f)
			if err != nil {
				return err
			}
			changes = append(changes, c)
		}
		if !later && r.req.From == 0 {
			break
		}
	}
	for _, c := range slices.Backward(changes) {
		if r.put(key, c); r.full {
			break
		}
	}
	return nil
}

// addErasure adds the tombstone of an erased member, unless visit will. A backup needs it in a full run, which may be the
// first after the erasure. It also needs one that is newer than the round, if the erasure has dropped the versions that the
// round would show, such as a removal. So does a round with later_erasures. That tombstone is the key's oldest version.
func (r *roundReader) addErasure(key []byte, after proto.Timestamp) error {
	f, err := r.findErasure(key)
	if err != nil || f.erasedAt() == 0 || r.req.From != 0 && f.ts <= r.Now || min(f.ts, r.Now) <= after {
		return err
	}
	c, err := r.change(key, &f)
	if err == nil && c != nil {
		c.Version, c.Removed = uint64(min(f.ts, r.Now)), r.backsUpMembers()
		r.put(key, c)
	}
	return err
}

// findErasure returns a member's oldest version. In a full run, it prefers the newest erasure up to the round's end, which
// may have kept older versions (see eraseMember).
func (r *roundReader) findErasure(key []byte) (foundVersion, error) {
	it, err := r.eval.iter()
	if err != nil {
		return foundVersion{}, err
	}
	prefix := keys.Data(key)
	for ok := r.req.From == 0 && it.SeekGE(prefix); ok && isVersionOf(it, prefix); ok = it.Next() {
		if f, err := parseItem(it.Item()); err != nil || f.erasedAt() != 0 && f.ts <= r.Now {
			return f, err
		}
	}
	if !it.SeekLT(keys.Data(append(bytes.Clone(key), 0))) || !isVersionOf(it, prefix) {
		return foundVersion{}, nil
	}
	return parseItem(it.Item())
}

// memberChange is change for a member, a cursor or a state. row is the key without the stream's prefix.
func (r *roundReader) memberChange(row []byte, f *foundVersion) (*vipkvpb.Change, error) {
	user, of, err := parseMemberRow(row)
	c := &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_MEMBER, Key: r.name, Version: uint64(f.ts),
		Member: &vipkvpb.Member{User: user}}
	wanted := r.req.Members
	if of != keys.OfMember {
		wanted = r.req.Cursors && (of == keys.OfCursor || r.req.States) && f.kind != kindTombstone
	}
	switch {
	case err != nil || !wanted && !r.backsUpMembers():
		return nil, err
	case of == keys.OfCursor:
		c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_CURSOR
		c.Member.ReadSeq, err = cursorSeq(f)
	case of == keys.OfState: // only backups get its content
		if c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_STATE; r.backsUpMembers() && f.kind != kindTombstone {
			c.Member.State, err = r.stateIn(r.stream.ofUser(user, of), f)
		}
	case f.erasedAt() != 0 && !r.backsUpMembers() && bytes.HasPrefix(r.name, []byte(traceStreamPrefix)):
		return nil, nil
	case f.kind == kindTombstone:
		if c.Removed, c.Erased = true, f.erasedAt() != 0; r.backsUpMembers() {
			c.Member.Version = uint64(f.erasedAt())
		}
	default:
		if c.Member, err = r.openMember(r.stream.ofUser(user, of), user, f); err == nil && r.req.KeysOnly {
			c.Member.Data = nil
		}
	}
	return c, err
}
