package mvcc

import (
	"github.com/vipkv/vipkv/proto/reuse"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the memory that serves one evaluation after another, of any tenant.

// These limits bound the memory that is kept.
const (
	pageRoomBytesMax  = 128 << 10
	batchRoomBytesMax = 8 << 10
	bodyRoomBytes     = 4 << 10
	// ReusedPageBytesMax is the size up to which encoded records may lie in an AnswerMemory. Larger ones belong to their response.
	ReusedPageBytesMax = 32 << 10
)

// workMemory belongs to an Env. Neither a result nor a cache refers to it.
type workMemory struct {
	pageRoom   []byte        // in which pages are encoded
	batchRoom  storage.Batch // empty; eval.batch grows in it
	recordRoom *recordRoom   // nil until its first use
}

// recordRoom holds a record between its decryption and its encoding.
type recordRoom struct {
	record vipkvpb.Record
	body   [bodyRoomBytes]byte
	used   bool // since the last Reset
}

// Reset empties env, but keeps some memory for the next evaluation.
func (env *Env) Reset() {
	*env = Env{workMemory: env.workMemory}
	if cap(env.pageRoom) > pageRoomBytesMax {
		env.pageRoom = nil
	}
	reuse.Wipe(env.pageRoom)
	env.pageRoom = env.pageRoom[:0]
	if r := env.recordRoom; r != nil && r.used {
		r.record, r.used = vipkvpb.Record{}, false
		reuse.Wipe(r.body[:])
	}
}

// recordToEncode is convertRecord for a record that is valid only until the next call.
func (e *eval) recordToEncode(key []byte, f *foundVersion) (*vipkvpb.Record, error) {
	if e.recordRoom == nil {
		e.recordRoom = new(recordRoom)
	}
	r := e.recordRoom
	r.record, r.used, e.openInto = vipkvpb.Record{}, true, r.body[:0]
	err := e.convertRecord(&r.record, key, f, false)
	e.openInto = nil
	return &r.record, err
}

// takeBatch returns the evaluation's writes in memory of their own, which the caller may pass to Raft.
func (e *eval) takeBatch() (own storage.Batch) {
	if cap(e.batch.Bytes()) > batchRoomBytesMax { // it has outgrown batchRoom
		return e.batch
	}
	own.Append(&e.batch)
	reuse.Wipe(e.batch.Bytes())
	e.batch.Reset()
	e.batchRoom = e.batch
	return own
}

// AnswerMemory has room for the large parts of one answer: the encoded records of a page, or the entries of an inbox. It belongs to
// a caller that only encodes the answer. Reads are evaluated on their caller's goroutine, so none writes to it after a cancellation.
//
// Each part is handed out once between two calls of Reset. Further requests allocate, and so does a nil *AnswerMemory.
type AnswerMemory struct {
	records []byte
	entries []inboxAnswer
}

// Reset wipes the answer, and keeps the memory.
func (m *AnswerMemory) Reset() {
	reuse.Wipe(m.records)
	clear(m.entries)
	m.records, m.entries = m.records[:0], m.entries[:0]
}

// pageRestBytes is the room behind the records of a large page, in which the gateway encodes the rest of their response.
const pageRestBytes = 128

// page returns n bytes, which the caller must fill.
func (m *AnswerMemory) page(n int) []byte {
	if m == nil || len(m.records) > 0 || n > ReusedPageBytesMax {
		return make([]byte, n, n+pageRestBytes)
	}
	m.records = append(m.records, make([]byte, n)...)
	return m.records[:n:n]
}

// Inbox returns the memory for n entries.
func (m *AnswerMemory) Inbox(n int) InboxAnswers {
	if m == nil || len(m.entries) > 0 {
		return InboxAnswers{make([]inboxAnswer, n)}
	}
	m.entries = append(m.entries, make([]inboxAnswer, n)...)
	return InboxAnswers{m.entries}
}
