package report

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A row tracks callersTracked users and as many streams, and stores callersStored of each. A report has callersShown.
const (
	callersTracked = 16
	callersStored  = 5
	callersShown   = 10
	nameBytesMax   = mvcc.MaxUserBytes
)

// busiest finds frequent names with the Space-Saving algorithm (Metwally and others, 2005). It keeps every name with more than
// one in callersTracked attempts.
type busiest []caller

type caller struct {
	name              []byte
	attempts, refused uint64 // since the name got this entry
	rank              uint64 // also counts the attempts of the entry's earlier names
}

// countName counts an attempt, unless name is empty.
func countName[Name string | []byte](b *busiest, name Name, refused bool) {
	if len(name) == 0 {
		return
	}
	if end := nameBytesMax; len(name) > end {
		for end > nameBytesMax-utf8.UTFMax+1 && !utf8.RuneStart(name[end]) { // a name that is text stays text
			end--
		}
		name = name[:end]
	}
	list, at, lowest := *b, 0, 0
	for ; at < len(list) && string(list[at].name) != string(name); at++ {
		if list[at].rank < list[lowest].rank {
			lowest = at
		}
	}
	switch at {
	case callersTracked:
		at = lowest
		list[at] = caller{name: append(list[at].name[:0], name...), rank: list[at].rank}
	case len(list):
		*b = append(list, caller{name: append([]byte(nil), name...)})
	}
	c := &(*b)[at]
	c.attempts++
	c.rank++
	if refused {
		c.refused++
	}
}

// top returns copies of the entries to store.
func (b busiest) top() busiest {
	top := slices.SortedStableFunc(slices.Values(b), func(a, b caller) int { return cmp.Compare(b.attempts, a.attempts) })
	top = top[:min(len(top), callersStored)]
	for i := range top {
		top[i].name = bytes.Clone(top[i].name)
	}
	return top
}

// namesOf returns the user for whom a call is made, and its stream. Either may be empty.
func namesOf(e *admission.Ended) (user string, stream []byte) {
	switch r := e.Request.(type) {
	case *vipkvpb.EraseUserRequest, *vipkvpb.EraseUserBeforeRequest: // an erasure must not store the name anew
		return "", nil
	case interface{ GetUser() string }:
		user = r.GetUser()
	}
	if r, ok := e.Request.(interface{ GetStream() []byte }); ok {
		stream = r.GetStream()
	}
	return cmp.Or(e.User, user), stream
}

// namesMeta binds sealed names to their row. No key of a tenant begins with this byte.
func namesMeta(key string) storage.Meta { return storage.Meta{Key: []byte("\xff" + key)} }

// addCallers enters the users and streams into a copied row (I4). Without the tenant's keys, it enters only their pseudonyms.
func (r *Recorder) addCallers(c rowCopy) {
	t, names := proto.TenantID(c.encoded.Tenant), &internalpb.CallerNames{}
	encode := func(list busiest, prefix, domain string) (out []*internalpb.CallerCounts) {
		for _, entry := range list {
			pseudonym := prefix + strings.TrimPrefix(r.cfg.Pseudonym(t, domain+string(entry.name)), "u-")
			out = append(out, &internalpb.CallerCounts{Pseudonym: pseudonym, Attempts: entry.attempts, Refused: entry.refused})
			names.Names = append(names.Names, entry.name)
		}
		return out
	}
	c.encoded.Users = encode(c.users, "u-", "")
	c.encoded.Streams = encode(c.streams, "c-", "\xff")
	if len(names.Names) > 0 {
		c.encoded.SealedNames = sealNames(r.cfg.HeldSealer(t), c.key, names.Names)
	}
}

// sealNames returns nil without names or keys.
func sealNames(sealer mvcc.Sealer, key string, names [][]byte) []byte {
	if sealer == nil || len(names) == 0 {
		return nil
	}
	plain, _ := gproto.Marshal(&internalpb.CallerNames{Names: names}) // bytes always encode
	sealed, _ := sealer.Seal(nil, namesMeta(key), plain)              // fails if the keys have just been dropped
	return sealed
}

// openNames returns nil without the right key. A rotation or a replacement takes away that of older names.
func openNames(sealer mvcc.Sealer, key string, sealed []byte) [][]byte {
	if sealer == nil || len(sealed) == 0 {
		return nil
	}
	names := new(internalpb.CallerNames)
	if plain, err := sealer.Open(nil, namesMeta(key), sealed); err != nil || gproto.Unmarshal(plain, names) != nil {
		return nil
	}
	return names.Names
}

// callerSums adds up the users or the streams of many rows, by pseudonym.
type callerSums map[string]*callerSum

type callerSum struct {
	*vipkvpb.ReportCaller
	// The newest row that has the name, and the name's place in it.
	key    string
	sealed []byte
	place  int
}

// add adds one list of a row. The names of that list begin at the place first.
func (s callerSums) add(row storedRow, list []*internalpb.CallerCounts, first int, gone erased) {
	for i, c := range list {
		if gone.covers(c, row.number) {
			continue
		}
		sum := s[c.Pseudonym]
		if sum == nil {
			sum = &callerSum{ReportCaller: &vipkvpb.ReportCaller{Pseudonym: c.Pseudonym}}
			s[c.Pseudonym] = sum
		}
		sum.Attempts += c.Attempts
		sum.Refused += c.Refused
		if len(row.SealedNames) > 0 && row.key > sum.key {
			sum.key, sum.sealed, sum.place = row.key, row.SealedNames, first+i
		}
	}
}

// top returns the busiest, with their names unless sealer is nil.
func (s callerSums) top(sealer mvcc.Sealer) (top []*vipkvpb.ReportCaller) {
	sums := slices.SortedFunc(maps.Values(s), func(a, b *callerSum) int {
		return cmp.Or(cmp.Compare(b.Attempts, a.Attempts), cmp.Compare(a.Pseudonym, b.Pseudonym))
	})
	for _, sum := range sums[:min(len(sums), callersShown)] {
		top = append(top, sum.ReportCaller)
		if names := openNames(sealer, sum.key, sum.sealed); sum.place < len(names) {
			sum.Name = names[sum.place]
		}
	}
	return top
}

// hideErased removes the names that the tenant's data no longer has. An erasure at the other site of a pair leaves no mark here (I4).
func (r *Reader) hideErased(ctx context.Context, t proto.TenantID, users []*vipkvpb.ReportCaller) error {
	for _, user := range users {
		if len(user.Name) == 0 {
			continue
		}
		known, err := r.cfg.KnowsUser(ctx, t, string(user.Name))
		if err != nil {
			return fmt.Errorf("check whether a busy user was erased: %w", err)
		}
		if !known {
			user.Name = nil
		}
	}
	return nil
}
