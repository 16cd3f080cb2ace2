package replica

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	gproto "google.golang.org/protobuf/proto"
)

// This file encodes and decodes raft's messages and entries, with the results of the protobuf library. Each number in
// them is a pointer, for which the library allocates. The code here allocates once for a message and twice for all its
// entries. It leaves the rare kinds of messages, and all input that it does not expect, to the library.

// The numbers of the fields of raftpb.Message and raftpb.Entry.
const (
	messageType, messageTo, messageFrom, messageTerm, messageLogTerm, messageIndex = 1, 2, 3, 4, 5, 6
	messageEntries, messageCommit                                                  = 7, 8

	entryType, entryTerm, entryIndex, entryData = 1, 2, 3, 4
)

// The numbers of Command.write and Command.writes.
const commandWrite, commandWrites = 10, 15

// All tags here have one byte.
func tag(field protowire.Number, t protowire.Type) byte { return byte(protowire.EncodeTag(field, t)) }

func sizeOfNumber[N ~int32 | ~uint64](n *N) int {
	if n == nil {
		return 0
	}
	return 1 + protowire.SizeVarint(uint64(*n))
}

func appendNumber[N ~int32 | ~uint64](b []byte, field protowire.Number, n *N) []byte {
	if n == nil {
		return b
	}
	return protowire.AppendVarint(append(b, tag(field, protowire.VarintType)), uint64(*n))
}

// entrySize returns the length of an entry's encoding. Like appendEntry, it leaves out unknown fields: no release of
// raft that this one can meet has any.
func entrySize(e *raftpb.Entry) int {
	size := sizeOfNumber(e.Type) + sizeOfNumber(e.Term) + sizeOfNumber(e.Index)
	if e.Data != nil {
		size += 1 + protowire.SizeBytes(len(e.Data))
	}
	return size
}

func appendEntry(b []byte, e *raftpb.Entry) []byte {
	b = appendNumber(appendNumber(appendNumber(b, entryType, e.Type), entryTerm, e.Term), entryIndex, e.Index)
	if e.Data != nil {
		b = protowire.AppendBytes(append(b, tag(entryData, protowire.BytesType)), e.Data)
	}
	return b
}

// encodeMessage encodes a message that raft has made.
func encodeMessage(m *raftpb.Message) ([]byte, error) {
	if m.Snapshot != nil || m.Context != nil || m.Reject != nil || m.RejectHint != nil || m.Vote != nil ||
		len(m.Responses) > 0 {
		return gproto.Marshal(m)
	}
	size := sizeOfNumber(m.Type) + sizeOfNumber(m.To) + sizeOfNumber(m.From) + sizeOfNumber(m.Term) +
		sizeOfNumber(m.LogTerm) + sizeOfNumber(m.Index) + sizeOfNumber(m.Commit)
	for _, e := range m.Entries {
		size += 1 + protowire.SizeBytes(entrySize(e))
	}
	b := appendNumber(make([]byte, 0, size), messageType, m.Type)
	b = appendNumber(appendNumber(b, messageTo, m.To), messageFrom, m.From)
	b = appendNumber(appendNumber(b, messageTerm, m.Term), messageLogTerm, m.LogTerm)
	b = appendNumber(b, messageIndex, m.Index)
	for _, e := range m.Entries {
		b = protowire.AppendVarint(append(b, tag(messageEntries, protowire.BytesType)), uint64(entrySize(e)))
		b = appendEntry(b, e)
	}
	return appendNumber(b, messageCommit, m.Commit), nil
}

// decodeMessage decodes a message. The data of its entries may alias b.
func decodeMessage(b []byte) (*raftpb.Message, error) {
	if m := decodeUsual(b); m != nil {
		return m, nil
	}
	m := new(raftpb.Message)
	return m, gproto.Unmarshal(b, m)
}

// fields reads the fields of an encoded message in ascending order. Any other field stays in it, as does a malformed one.
type fields []byte

// cutNumber takes the next field if it has the given number. It stores the value in *into and returns into, or else nil.
func cutNumber[N ~int32 | ~uint64](f *fields, field protowire.Number, into *N) *N {
	if len(*f) == 0 || (*f)[0] != tag(field, protowire.VarintType) {
		return nil
	}
	value, n := protowire.ConsumeVarint((*f)[1:])
	if n < 0 {
		return nil
	}
	*f, *into = (*f)[1+n:], N(value)
	return into
}

// cutBytes is like cutNumber. The result is not nil if it has taken the field.
func (f *fields) cutBytes(field protowire.Number) []byte {
	if len(*f) == 0 || (*f)[0] != tag(field, protowire.BytesType) {
		return nil
	}
	value, n := protowire.ConsumeBytes((*f)[1:])
	if n < 0 {
		return nil
	}
	*f = (*f)[1+n:]
	return value[:len(value):len(value)]
}

// decodeUsual decodes what encodeMessage encodes without the library, and returns nil for anything else.
func decodeUsual(f fields) *raftpb.Message {
	m := new(struct {
		raftpb.Message
		kind                                   raftpb.MessageType
		to, from, term, logTerm, index, commit uint64
	})
	m.Type, m.To = cutNumber(&f, messageType, &m.kind), cutNumber(&f, messageTo, &m.to)
	m.From, m.Term = cutNumber(&f, messageFrom, &m.from), cutNumber(&f, messageTerm, &m.term)
	m.LogTerm, m.Index = cutNumber(&f, messageLogTerm, &m.logTerm), cutNumber(&f, messageIndex, &m.index)
	count := 0
	for ahead := f; ahead.cutBytes(messageEntries) != nil; {
		count++
	}
	if count > 0 {
		m.Entries = make([]*raftpb.Entry, count)
	}
	entries := make([]struct {
		raftpb.Entry
		kind        raftpb.EntryType
		term, index uint64
	}, count)
	for i := range entries {
		e, ef := &entries[i], fields(f.cutBytes(messageEntries))
		e.Type, e.Term = cutNumber(&ef, entryType, &e.kind), cutNumber(&ef, entryTerm, &e.term)
		e.Index, e.Data = cutNumber(&ef, entryIndex, &e.index), ef.cutBytes(entryData)
		if len(ef) > 0 {
			return nil
		}
		m.Entries[i] = &e.Entry
	}
	if m.Commit = cutNumber(&f, messageCommit, &m.commit); len(f) > 0 {
		return nil
	}
	return &m.Message
}

// isWrite reports whether an entry only writes data. All others, such as splits and changes of membership, are control
// entries.
func isWrite(e *raftpb.Entry) bool {
	for b := e.GetData(); e.GetType() == raftpb.EntryNormal; {
		field, t, n := protowire.ConsumeTag(b)
		if n < 0 || t != protowire.VarintType {
			return n > 0 && (field == commandWrite || field == commandWrites)
		}
		_, size := protowire.ConsumeVarint(b[n:])
		if size < 0 {
			break
		}
		b = b[n+size:]
	}
	return false
}
