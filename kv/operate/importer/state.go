package importer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A conversation does not show whether a missing member, title or message was never imported, or was removed by the application.
// So a key of the catalogue remembers what imports have given to each conversation (I10). docs/internals/formats.md has its bytes.

const (
	stateFormat      = 1
	stateHeaderBytes = 18
	stateUsersMax    = 130_000 // so that the state fits into a value
)

// userHash stands for a user in the state of one conversation, because no erasure would reach an id there. Its lowest bit is 0.
type userHash uint64

func (s *stream) hashUser(user string) userHash {
	d := keyOf(s.name, user) // without the tenant, whose clones have other names
	return userHash(binary.BigEndian.Uint64(d[:]) &^ 1)
}

// reach says how far the finished imports of a conversation have come.
type reach struct {
	seq    uint64 // the number of their newest record
	sentMs uint64 // the time of their newest message
}

// importState is what the finished imports of a conversation have done.
type importState struct {
	reach
	titled bool // the conversation has had a title
	// users has those who are or were members. The value is true while a user is a member because a file has said so.
	users map[userHash]bool

	stored client.Item // from which it was read; its version is 0 if there is none
}

func (st *importState) knows(user userHash) bool {
	_, known := st.users[user]
	return known
}

// remember adds a user who is not known yet. It reports whether the user is known afterwards.
func (st *importState) remember(user userHash, imported bool) bool {
	if !st.knows(user) && len(st.users) < stateUsersMax {
		st.users[user] = imported
	}
	return st.knows(user)
}

func (st *importState) encode() []byte {
	b := []byte{stateFormat, 0}
	if st.titled {
		b[1] = 1
	}
	words := []uint64{st.seq, st.sentMs}
	for user, imported := range st.users {
		if imported {
			user |= 1
		}
		words = append(words, uint64(user))
	}
	slices.Sort(words[2:])
	for _, w := range words {
		b = binary.BigEndian.AppendUint64(b, w)
	}
	return b
}

// parseState is the inverse of encode. It returns nil if b is malformed.
func parseState(b []byte) *importState {
	if len(b) < stateHeaderBytes || (len(b)-stateHeaderBytes)%8 != 0 || b[0] != stateFormat || b[1] > 1 {
		return nil
	}
	be := binary.BigEndian
	st := &importState{reach: reach{be.Uint64(b[2:]), be.Uint64(b[10:])}, titled: b[1] == 1, users: make(map[userHash]bool)}
	for word := range slices.Chunk(b[stateHeaderBytes:], 8) {
		st.users[userHash(be.Uint64(word)&^1)] = word[7]&1 != 0
	}
	return st
}

func (s *stream) stateKey() []byte { return []byte(statePrefix + s.name) }

func emptyState() *importState { return &importState{users: make(map[userHash]bool)} }

func (s *stream) readState(ctx context.Context) (*importState, error) {
	return s.readStateAt(ctx, s.stateKey())
}

// readStateAt returns an empty state if there is none, or if the credential may not read it.
func (s *stream) readStateAt(ctx context.Context, key []byte) (*importState, error) {
	if s.cl == nil || s.stateDenied.Load() {
		return emptyState(), nil
	}
	item, err := s.cl.Get(ctx, key)
	if isDenied(err) {
		s.stateDenied.Store(true)
	}
	if errors.Is(err, client.ErrNotFound) || isDenied(err) {
		return emptyState(), nil
	} else if err != nil {
		return nil, s.wrapError(err)
	}
	st := parseState(item.Value)
	if st == nil {
		return nil, &Error{Mismatch, fmt.Sprintf("the key %q was not written by an import, or by one of a later release", key),
			"use that release, or delete the key and import again"}
	}
	st.stored = item
	return st, nil
}

func (s *stream) saveState(ctx context.Context, end message, st *importState) error {
	denied, err := s.saveStateAt(ctx, s.stateKey(), st)
	if denied {
		s.shared.warn(end, "the saved credential may not write the keys under vipkv-import/, so later imports may not know who was removed")
	}
	return err
}

// saveStateAt writes a state if it has changed. It keeps what a concurrent import has added.
func (s *stream) saveStateAt(ctx context.Context, key []byte, st *importState) (denied bool, _ error) {
	for attempts := 1; !s.cfg.DryRun && !bytes.Equal(st.encode(), st.stored.Value); attempts++ {
		_, err := s.cl.Put(ctx, key, st.encode(), client.PutOptions{IfAbsent: st.stored.Version == 0, IfVersion: st.stored.Version})
		_, changed := errors.AsType[*rpcerr.ConditionFailedError](err)
		switch _, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err); {
		case err == nil:
			return false, nil
		case isDenied(err), changed && s.stateDenied.Load():
			return true, nil
		case !changed && !ambiguous || attempts == attemptsMax:
			return false, s.wrapError(err)
		}
		other, err := s.readStateAt(ctx, key)
		if err != nil {
			return false, err
		}
		for user, imported := range other.users {
			st.remember(user, imported)
		}
		st.reach, st.titled, st.stored = st.extended(other.reach), st.titled || other.titled, other.stored
	}
	return false, nil
}

func (r reach) extended(o reach) reach { return reach{max(r.seq, o.seq), max(r.sentMs, o.sentMs)} }

// startState gives an empty state to a conversation that only the application has filled. Otherwise, after an interruption,
// guessState would take the authors of this import for removed members.
func (s *stream) startState(ctx context.Context) error {
	st, err := s.readState(ctx)
	if err != nil || st.stored.Version != 0 || s.cfg.DryRun || s.stateDenied.Load() {
		return err
	}
	if imported, err := s.guessState(ctx, st, nil); err != nil {
		return s.wrapError(err)
	} else if imported {
		return nil
	}
	return s.saveState(ctx, s.pending[0], emptyState())
}

// beginAppending precedes each append, also in a dry run. It prepares the state, and notes what guessState needs.
func (s *stream) beginAppending(ctx context.Context) (err error) {
	getsMembers := s.cfg.Members || s.pending[0].mayChange
	if s.appendedFrom == 0 {
		s.appendedFrom = s.lastSeq + 1
		if s.lastSeq > 0 && getsMembers {
			err = s.startState(ctx)
		}
	}
	for _, m := range s.pending {
		if err == nil && s.appendedFrom > 1 && getsMembers {
			err = s.shared.put(&s.shared.newSenders, keyOf(s.tenant, s.name, m.sender))
		}
	}
	return err
}

// guessState fills the state of a conversation that is in use, but has none. All who wrote in it before this run count as former
// members. If an import may have filled it, so do the wanted users without a new message, since they may be removed readers.
// imported reports that case.
func (s *stream) guessState(ctx context.Context, st *importState, wanted []client.Member) (imported bool, err error) {
	before := cmp.Or(s.appendedFrom, s.lastSeq+1)
	if st.stored.Version != 0 || before == 1 {
		return false, nil
	}
	if inUse, err := s.hasReader(ctx); err != nil || !inUse {
		return false, err
	}
	if imported = s.floorSeq > 1; s.floorSeq < before {
		for r, err := range s.cl.Records(ctx, s.name, client.ReadOptions{After: s.floorSeq - 1, Before: before, Limit: 10_000, MaxBytes: readPageBytes}) {
			if err != nil {
				return false, err
			}
			if imported = imported || looksImported(r); r.Sender != "" {
				st.remember(s.hashUser(r.Sender), false)
			}
		}
	}
	for _, m := range wanted {
		if wrote, err := s.shared.get(&s.shared.newSenders, keyOf(s.tenant, s.name, m.User), nil); err != nil {
			return false, err
		} else if imported && !wrote {
			st.remember(s.hashUser(m.User), false)
		}
	}
	return imported, nil
}

// hasReader reports whether a member's cursor has moved. An import moves none before it has added all members.
func (s *stream) hasReader(ctx context.Context) (bool, error) {
	for m, err := range s.cl.Members(ctx, s.name, client.MembersOptions{Limit: membersPerCall}) {
		if err != nil || m.ReadSeq > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// looksImported reports whether a record has an original time, or a body as encodeBody writes it.
func looksImported(r client.Record) bool {
	return !r.OriginalTime.IsZero() || bytes.HasPrefix(r.Body, []byte(`{"from":"`)) && bytes.Contains(r.Body, []byte(`","ts":`))
}
