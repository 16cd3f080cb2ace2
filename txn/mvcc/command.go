package mvcc

import (
	"bytes"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Request is an unvalidated command for one range.
type Request struct {
	// Message is the client's request, such as a *vipkvpb.PutRequest, or an internal message. Its keys have no
	// tenant prefix.
	Message gproto.Message
	Tenant  proto.TenantID // the authenticated tenant
	// Range is the range that gets the command. Epoch is the version of the range's epoch that the sender knows; it
	// changes with each split or merge. The router sets both.
	Range proto.RangeID
	Epoch uint64
	// Continued marks the second and later commands of a plan for a Read, Truncate or List. The range then handles only
	// the records or streams that it holds, and a Read or Truncate does not read the head. It also marks a Replace of a
	// record that the sender has found truncated or deleted. The range then only looks for an earlier attempt.
	// For the scheduler, it marks a prewrite of a transaction that has intents already.
	Continued bool
	// NoWait makes a command that meets the intent of a transaction return an internalpb.Locked. Otherwise it waits.
	NoWait bool
	// KeptMs, if not 0, is the retention time in milliseconds that the sender of a Truncate used to decide which
	// records have expired. The Truncate fails if the retention time has changed since.
	KeptMs int64
	// PurgeAt, if not 0, marks a Truncate by garbage collection at this safe point.
	PurgeAt proto.Timestamp
	// Encoded lets a Read or History return its records encoded (codec.EncodedRecords), if no other range has any of the
	// page. It is not sent to other nodes.
	Encoded bool
}

// Response is a range's answer to a command.
type Response struct {
	Message gproto.Message // for the client, such as a *vipkvpb.PutResponse
	// ResumeKey is where the next command of a plan continues; empty: the plan is done. For a forward Scan it is the
	// first unread key, and for a reverse Scan the exclusive end of the unread span, both as the client's keys. For a
	// Read or Truncate it is a sequence number (see the package comment), for a List a key in routing form, and for an
	// EraseTenant or EraseHistory a replicated key.
	ResumeKey []byte
	// LimitReached is true if a Scan stopped early because it reached maxScanVisits or maxScanBytes. The page then ends
	// even if it is not full.
	LimitReached bool
	// Followers has the responses to the first of Command.Followers, as far as they have succeeded. The others have had no
	// effect, unless FollowersInDoubt is true.
	Followers        []*Response
	FollowersInDoubt bool
}

// AnswerOf returns the message in a response, or nil if the response is nil or has a message of another type.
func AnswerOf[M gproto.Message](r *Response) (m M) {
	if r != nil {
		m, _ = r.Message.(M)
	}
	return m
}

// Command is a valid request, with the properties that are needed to route, order and evaluate it. Parse creates it. To
// add a command, write a method of Command that parses it, and call that method from the switch for its service (see
// Parse).
type Command struct {
	Request
	Kind Kind
	// ReadAt is the timestamp at which a command of KindSnapshot reads; 0: a fresh one.
	ReadAt uint64
	// Follower is set if any replica may answer the read. The router first sends such a read to its own node, with
	// Local set. The local replica then serves it at a closed timestamp, that is, one at or below which no more writes
	// can appear (see package txn).
	Follower *vipkvpb.FollowerRead
	Local    bool
	// AddsData is true if the command stores new values or records. It is refused while the range has no disk space for
	// new data. Deletions and truncations write too, but they free space.
	AddsData bool
	// OwnEntry is true if the command needs a log entry of its own. Writes in one entry see each other's effects
	// through a storage.Overlay, which cannot represent the span deletions that this command makes.
	OwnEntry bool
	// AsTable is true if the command's rows may bypass the log. It implies OwnEntry.
	AsTable bool
	// NeedsNoSealer is true if the command neither encrypts nor decrypts values. Such a command works even after the
	// tenant's encryption keys were destroyed.
	NeedsNoSealer bool
	// Raw is true if the command moves stored rows between a primary and its standby.
	Raw bool
	// Erases is true if the command removes stored versions, as EraseTenant and EraseHistory do. It implies OwnEntry.
	Erases bool
	// HasTimestamp is true if the command needs no fresh timestamp, because its sender, a node, has already obtained one
	// from the oracle.
	HasTimestamp bool
	// Settles is true if the command removes the intents of a transaction.
	Settles bool
	// PointRead is true for a cheap read: a Get, a Head, or the closing of a timestamp. Such a read is exempt from the
	// limit on a tenant's concurrent evaluations.
	PointRead bool
	// Spans are the spans that the command latches: the written spans in key order, then the read spans in key order.
	// The slice must not be changed, because earlier attempts of the command may still use it. All writes to one stream
	// latch the key of its head, wherever the changed records lie.
	Spans []Span
	// Route selects the range that evaluates the command. By default this is the range of the request's first key,
	// which need not be Spans[0], because Spans is sorted. Replace and Redact go to the range of their record, and
	// plans set their own routes.
	Route Route
	// OneRange is true if the range must hold all spans.
	OneRange bool
	// Oversized is true for a Commit that is too large for one log entry, or changes members. A coordinator must carry it out, as if its keys
	// lay in several ranges.
	Oversized bool
	// Cache names the leader's cache that has the rows which the command usually reads. It is CachePlain only for a Get
	// of the newest version.
	Cache CacheClass
	// ReadsMembers is true if a conversation that the command misses in the cache should be added with its members.
	ReadsMembers bool
	// Window identifies the cache of recent ids (type Window) that an evaluation uses. It is the prefix of a stream, or
	// the plain key whose new version will store the request id. It is nil if the command uses no such cache. A
	// continued Truncate uses none, because it does not touch the stream's tail block.
	Window []byte
	// Streams are the prefixes of the streams that a transaction or a batch appends to. The evaluation uses the Window
	// of each of these streams.
	Streams []string
	// UsesGaps is true for a forward scan: see Gap.
	UsesGaps bool
	// Round is Message if the command reads a page of a round, else nil.
	Round *internalpb.RoundRequest
	// Written is the client's message if the command writes for a client, else nil.
	Written gproto.Message
	// Followers are further writes for the same range (MayFollow). Each takes effect only if the one before it has succeeded.
	// They ignore their own Range and Epoch.
	Followers []*Command
	// InDoubt tells the router that the write may have taken effect already, as a follower.
	InDoubt bool
	// RequestID points to the request id field of Message. It is nil if this type of message has no such field.
	RequestID **vipkvpb.RequestId
	// Term, if not 0, restricts evaluation to that Raft term. At, if not 0, is used as the write timestamp instead of a
	// fresh one. At must be above all versions of the keys, but may be below the timestamp of an earlier read. Reads of
	// these keys at a timestamp are therefore not repeatable.
	//
	// Parse leaves both fields 0. Only the leader of the system range sets them, for its own records, so they are never
	// sent to other nodes.
	Term uint64
	At   proto.Timestamp
	// Price estimates the cost of the command in bytes before its evaluation: the bytes that it writes, and the memory
	// that its conditions take until it is done.
	Price int
	// Guess is the part of Price that stands for the keys in spans. Env.Visited replaces it after the evaluation.
	Guess int

	// run evaluates the command. The answer is ignored if there is an error.
	run func(*eval) (answer gproto.Message, err error)
}

// Kind says which latches and timestamps a command needs before it is evaluated.
type Kind int

// The kinds of commands.
const (
	// KindLatest reads the newest state. It needs no timestamp, but first waits for the writes in flight in its spans.
	KindLatest Kind = iota
	// KindSnapshot reads at a timestamp. It first waits for the writes in flight that may commit at or below it.
	KindSnapshot
	// KindWrite takes latches, then a fresh timestamp.
	KindWrite
	// KindInMemory reads or changes advisory locks, turns or heartbeats, which exist only in the leader's memory. Such a
	// command is not passed to Evaluate.
	KindInMemory
	// KindJournal reads or changes the range's journal, for several tenants. It is not passed to Evaluate either.
	KindJournal
)

// Span is an interval of replicated keys, [Start, End), that a command reads or writes.
type Span struct {
	Start, End []byte
	Write      bool
}

// Compare orders the spans of a command (Command.Spans).
func (s Span) Compare(o Span) int {
	switch {
	case s.Write == o.Write:
		return bytes.Compare(s.Start, o.Start)
	case s.Write:
		return -1
	}
	return 1
}

// Parse checks everything in a request that can be checked without stored state. It tries one switch per group of
// requests, in this order: parseKV, parseStreams, parseMembers, parseTxn, parseHistory, parseErasure, parseStandby, parseLoad.
func Parse(r Request) (*Command, error) {
	c := &Command{Request: r, Price: versionOverhead}
	if err := c.parseKV(); err != nil {
		return nil, err
	}
	if len(c.Spans) > 0 && c.Route.Key == nil {
		c.Route.Key = c.Spans[0].Start
	}
	slices.SortFunc(c.Spans, Span.Compare)
	return c, nil
}

// initRead makes the command a read of one replicated key.
func (c *Command) initRead(kind Kind, key []byte) {
	c.Kind, c.Spans = kind, []Span{pointSpan(key, false)}
}

// initWrite makes the command a write that latches one key: a plain key or the head of a stream. r is the client's
// message, or nil for an internal write. id points to r's request id field, or is nil if there is no such field.
func (c *Command) initWrite(r gproto.Message, id **vipkvpb.RequestId, key []byte) {
	c.Kind, c.Spans = KindWrite, []Span{pointSpan(key, true)}
	c.Written, c.RequestID = r, id
}

func pointSpan(key []byte, write bool) Span {
	end := make([]byte, len(key)+1)
	copy(end, key)
	return Span{Start: key, End: end, Write: write}
}

// headKey returns the key that the commands on a stream latch.
func (c *Command) headKey(name []byte) []byte { return keys.StreamHead(c.Tenant, name) }
