package mvcc

import (
	"bytes"
	"fmt"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// RowKind is one kind of thing that a tenant stores, with what each feature must do with it.
type RowKind struct {
	Name string
	// Space and Part select the replicated keys of the kind. In the space of streams, Part is the beginning of what
	// follows the stream's prefix. In other spaces it is the beginning of the key. Suffix is the key's end.
	Space        keys.Space
	Part, Suffix string
	// Sealed is true if its versions may hold an envelope, which the rotation of the tenant's keys must replace.
	Sealed bool
	// Copies says which copies of a tenant have it.
	Copies Copies
}

// Copies says which of a tenant's backups, exports and digests include a kind of row. The zero value is invalid.
type Copies int

// The values of Copies. A clone has what a backup has.
const (
	// InNoCopy is for rows that a copy of the tenant does not need, such as those that recognise retries.
	InNoCopy Copies = iota + 1
	// InAllCopies is for data: backups and exports carry it, and it counts in the digest.
	InAllCopies
	// InCopiesNotDigest is for data without a past. Backups and exports carry its newest state, which may be newer than
	// their other rows, so it does not count in the digest.
	InCopiesNotDigest
	// Derived is for rows that no copy carries, because Load makes them from the others.
	Derived
)

// rowKinds is the table of all kinds of rows. Garbage collection must remove each of them after its key or stream is
// deleted.
//
// Add a new kind here first: the tests of this package refuse a write of any other key. TestEveryKindOfRow (here, for
// rotation and garbage collection) and TestEveryKindOfRowIsCopied (chaos/suite/streams, for backup, clone, export and
// digest) then fail until they have an example of it, and until each feature treats the example as the table says.
func rowKinds() [21]RowKind {
	const tail = string(rune(keys.PartTail))
	return [...]RowKind{
		{"key", keys.SpacePlain, "", "", true, InAllCopies},
		{recordKind, keys.SpaceStreams, string(rune(keys.PartRecords)), "", true, InAllCopies},
		{annotationKind, keys.SpaceStreams, string(rune(keys.PartRecords)), "", true, InAllCopies},
		{summaryKind, keys.SpaceStreams, string(rune(keys.PartRecords)), "", false, Derived},
		{"stream annotation", keys.SpaceStreams, tail + string(rune(keys.RowAnnotation)), "", true, InAllCopies},
		{"head", keys.SpaceStreams, tail + string(rune(rowHead)), "", false, InAllCopies},
		{"event", keys.SpaceStreams, tail + string(rowEvents), "", false, InAllCopies},
		{"places of replies", keys.SpaceStreams, tail + string(rowReplies), "", false, Derived},
		{"id block", keys.SpaceStreams, tail + string(rowIDs), "", false, InNoCopy},
		{"remembered id", keys.SpaceStreams, tail + string(rowRemembered), "", false, InNoCopy},
		{"ledger", keys.SpaceStreams, tail + string(rowLedger), "", false, InNoCopy},
		{"receipt", keys.SpaceStreams, tail + string(rowReceipt), "", false, InNoCopy},
		{"old epoch", keys.SpaceStreams, tail + string(rowOldEpoch), "", false, InNoCopy},
		{"lease", keys.SpaceStreams, tail + string(rowLease), "", false, InNoCopy},
		{"member", keys.SpaceStreams, tail + string(rune(rowMembers)), string(rune(keys.OfMember)), true, InAllCopies},
		{"cursor", keys.SpaceStreams, tail + string(rune(rowMembers)), string(rune(keys.OfCursor)), false, InCopiesNotDigest},
		{"state", keys.SpaceStreams, tail + string(rune(rowMembers)), string(rune(keys.OfState)), true, InCopiesNotDigest},
		{"state request", keys.SpaceStreams, tail + string(rowStateRequest), "", false, InNoCopy},
		{joinedCountKind, keys.SpaceInternal, string(rune(keys.Joined)), "", false, InNoCopy},
		{"joined", keys.SpaceInternal, string(rune(keys.Joined)), "", true, Derived},
		{"left", keys.SpaceInternal, string(rune(keys.Left)), "", true, Derived},
	}
}

// The kinds that their Part and Suffix do not tell from others.
const (
	joinedCountKind = "joined count"
	recordKind      = "record"
	annotationKind  = "annotation"
	summaryKind     = "annotation summary"
)

// hasShape tells those kinds apart. part is the end of the key that begins with RowKind.Part.
func (k RowKind) hasShape(key, part []byte) bool {
	switch k.Name {
	case joinedCountKind:
		return isJoinedCount(key)
	case recordKind:
		return len(part) == recordRowBytes
	case annotationKind:
		return isAnnotation(part)
	case summaryKind:
		return isSummary(part)
	}
	return true
}

// RowKinds returns all kinds of rows.
func RowKinds() []RowKind {
	all := rowKinds()
	return all[:]
}

// KindOf returns the kind of the row at a replicated key. It fails if the table has no such kind.
func KindOf(key []byte) (RowKind, error) {
	if len(key) > keys.TenantLength {
		space := keys.Space(key[keys.TenantLength])
		_, part, _ := splitStreamKey(key)
		if space != keys.SpaceStreams {
			part = key[keys.TenantLength+1:]
		}
		for _, kind := range rowKinds() {
			if !kind.hasShape(key, part) {
				continue
			}
			if kind.Space == space && bytes.HasPrefix(part, []byte(kind.Part)) && bytes.HasSuffix(part, []byte(kind.Suffix)) {
				return kind, nil
			}
		}
	}
	return RowKind{}, rpcerr.Integrity(fmt.Sprintf("a stored key of %d bytes belongs to no known kind of row", len(key)))
}

// envelopeOf returns the envelope at the end of a stored version of a replicated key, or nil if the version has none.
func envelopeOf(key []byte, f *foundVersion) ([]byte, error) {
	switch f.kind {
	case kindPut:
		return f.rest, nil
	case kindTombstone:
		if f.hasID && len(f.rest) > 0 { // the envelope has the request's digest; the mark of a purge has other bytes there
			return f.rest, nil
		}
	case kindRecord:
		record, err := recordOf(f)
		if err != nil || !record.hasEnvelope() {
			return nil, err
		}
		return record.envelope, nil
	case kindRow:
		if kind, err := KindOf(key); err != nil || !kind.Sealed {
			return nil, err
		}
		return f.rest, nil
	case kindMark:
	}
	return nil, nil
}

// Envelopes returns the envelopes in a stored version or intent. They alias value.
func Envelopes(engineKey, value []byte) (envelopes [][]byte, err error) {
	key, ts, err := keys.ParseData(engineKey)
	if err != nil {
		return nil, rpcerr.Integrity(err.Error())
	}
	versions := [][]byte{value}
	if ts == 0 {
		if versions, err = versionsOfIntent(key, value); err != nil {
			return nil, err
		}
	}
	for _, v := range versions {
		f, err := parseStored(ts, v)
		if err != nil {
			return nil, err
		}
		envelope, err := envelopeOf(key, &f)
		if err != nil {
			return nil, err
		}
		if envelope != nil {
			envelopes = append(envelopes, envelope)
		}
	}
	return envelopes, nil
}

// versionsOfIntent returns the stored versions that the commit of an intent on a replicated key would write.
func versionsOfIntent(key, stored []byte) ([][]byte, error) {
	in, err := parseIntent(stored)
	if err != nil || in.lockOnly {
		return nil, err
	}
	if _, _, isStream := splitStreamKey(key); !isStream {
		return [][]byte{in.version}, nil
	}
	pending, err := parsePending(in.version)
	versions := append(pending.records, pending.members.versions()...)
	for i := 1; i < len(pending.rows); i += 2 {
		versions = append(versions, pending.rows[i])
	}
	return versions, err
}
