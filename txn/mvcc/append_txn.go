package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// pendingAppend is an append whose records have been numbered and sealed, but are not in the stream yet. A transaction
// keeps it in its intent on the stream's head (I9).
type pendingAppend struct {
	first   uint64 // sequence number of the first record
	epoch   [epochBytes]byte
	records [][]byte        // each record, encoded as a stored version
	members *pendingMembers // nil except for a SetMembers, which need not have a record
	// rows are the other rows of the tail block that a send writes: pairs of a key without the stream's prefix, and the stored
	// version (gate version.Threads).
	rows [][]byte
}

// rowsFollow precedes pendingAppend.rows. The members, which may stand in the same place, begin with a zero byte.
const rowsFollow = 0xFF

func (p *pendingAppend) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, p.first)
	if b = appendList(append(b, p.epoch[:]...), p.records); len(p.rows) > 0 {
		b = appendList(append(b, rowsFollow), p.rows)
	}
	if p.members != nil {
		b = p.members.append(b)
	}
	return b
}

// parsePending is the inverse of pendingAppend.append. The result aliases b.
func parsePending(b []byte) (pendingAppend, error) {
	if len(b) < seqBytes+epochBytes {
		return pendingAppend{}, errMalformed("pending append", b)
	}
	records, rest, ok := parseList(b[seqBytes+epochBytes:])
	var rows [][]byte
	if ok && len(rest) > 0 && rest[0] == rowsFollow {
		rows, rest, ok = parseList(rest[1:])
		ok = ok && len(rows) > 0 && len(rows)%2 == 0
	}
	members := parsePendingMembers(rest)
	if !ok || members == nil && (len(rest) > 0 || len(records) == 0) {
		return pendingAppend{}, errMalformed("pending append", b)
	}
	return pendingAppend{binary.BigEndian.Uint64(b), [epochBytes]byte(b[seqBytes:]), records, members, rows}, nil
}

func (p *pendingAppend) answer(commit proto.Timestamp) *vipkvpb.AppendResponse {
	return &vipkvpb.AppendResponse{
		FirstSeq: p.first, LastSeq: p.first + uint64(len(p.records)) - 1,
		Epoch: bytes.Clone(p.epoch[:]), Version: uint64(commit),
	}
}

// WithID returns copies of the appends with RequestId set to id. The copies share the records.
func WithID(appends []*vipkvpb.AppendRequest, id *vipkvpb.RequestId) []*vipkvpb.AppendRequest {
	out := make([]*vipkvpb.AppendRequest, len(appends))
	for i, r := range appends {
		out[i] = &vipkvpb.AppendRequest{Stream: r.Stream, Records: r.Records,
			ExpectLastSeq: r.ExpectLastSeq, ExpectEpoch: r.ExpectEpoch, RequestId: id}
	}
	return out
}

// appenderWithWindow is like newAppender, for a command that appends to several streams. It takes the stream's window
// from Env.Streams and brings the window up to date.
func (e *eval) appenderWithWindow(name []byte) (*appender, error) {
	a, err := e.newAppender(name)
	if err != nil {
		return nil, err
	}
	a.window = e.Streams[string(a.keys.prefix)]
	return a, a.loadWindow()
}

// commitAppends carries out a Commit with appends or sends whose keys and streams all lie in this range.
func (e *eval) commitAppends(r *vipkvpb.CommitRequest) (*vipkvpb.CommitResponse, error) {
	appends, c := WithID(r.Appends, r.RequestId), commitOf(r)
	var sends []*vipkvpb.SendRequest
	for _, send := range r.Sends {
		sends = append(sends, ConversationWrite{Send: send}.WithID(r.RequestId).Send)
	}
	var ts proto.Timestamp
	var duplicate bool
	var err error
	if len(r.Mutations) == 0 {
		duplicate, err = e.recordedBefore(appends, sends)
		e.undo() // findAppends writes the same receipt again
	}
	if err == nil && !duplicate {
		ts, duplicate, err = e.commit(&c)
	}
	for _, w := range ConversationsOf(r) {
		if err == nil && !duplicate {
			err = e.checkMemberConditions(w)
		}
	}
	if err != nil {
		return nil, err
	}
	var heads []*vipkvpb.AppendResponse
	if duplicate {
		heads, err = e.findAppends(appends, sends)
	} else {
		heads, err = e.writeAppends(appends, sends)
	}
	if err != nil {
		return nil, err
	}
	return AnswerOfCommit(r, cmp.Or(uint64(ts), heads[0].Version), duplicate, heads), nil
}

// recordedBefore reports whether the stream of the first append, or else that of the first send, has its records. A Commit
// without mutations writes no version that could store its request id, so these records are used to detect a retry.
func (e *eval) recordedBefore(appends []*vipkvpb.AppendRequest, sends []*vipkvpb.SendRequest) (bool, error) {
	if len(appends) == 0 {
		_, dup, err := e.findSend(sends[0])
		return dup != nil, err
	}
	r := appends[0]
	a, err := e.appenderWithWindow(r.Stream)
	if err != nil {
		return false, err
	}
	if err := a.checkTimes(r); err != nil {
		return false, err
	}
	dup, err := a.duplicate(r)
	return dup != nil, err
}

// findAppends returns the responses of appends and sends that were carried out before.
func (e *eval) findAppends(appends []*vipkvpb.AppendRequest, sends []*vipkvpb.SendRequest) ([]*vipkvpb.AppendResponse, error) {
	out := make([]*vipkvpb.AppendResponse, len(appends), len(appends)+len(sends))
	for i, r := range appends {
		if err := e.checkIssued(r.RequestId); err != nil {
			return nil, err
		}
		a, err := e.appenderWithWindow(r.Stream)
		if err != nil {
			return nil, err
		}
		if out[i], err = a.duplicate(r); err != nil {
			return nil, err
		}
		if out[i] == nil {
			return nil, a.conflict(onlyFirstRecorded)
		}
	}
	for _, r := range sends {
		a, sent, err := e.findSend(r)
		if err != nil {
			return nil, err
		}
		if sent == nil {
			return nil, a.conflict(onlyFirstRecorded)
		}
		out = append(out, sent)
	}
	return out, nil
}

const onlyFirstRecorded = "the first stream of the commit has its records already, but this stream does not"

// writeAppends checks all appends and sends before it writes the first one. Writing updates a stream's window, so if a later
// append were refused, the windows of the earlier streams might have to be rebuilt.
func (e *eval) writeAppends(appends []*vipkvpb.AppendRequest, sends []*vipkvpb.SendRequest) ([]*vipkvpb.AppendResponse, error) {
	var err error
	checked := make([]*appender, len(appends))
	for i, r := range appends {
		if checked[i], err = e.checkNew(r); err != nil {
			return nil, err
		}
		if err := checked[i].checkRoom(len(r.Records)); err != nil {
			return nil, err
		}
	}
	reserved := make([]pendingAppend, len(sends))
	for i, r := range sends {
		if reserved[i], err = e.reserveSend(r); err != nil {
			return nil, err
		}
	}
	out := make([]*vipkvpb.AppendResponse, len(appends)+len(sends))
	for i, r := range appends {
		if out[i], err = checked[i].write(r); err != nil {
			return nil, err
		}
	}
	for i, r := range sends {
		if out[len(appends)+i], err = e.publishNow(r.Stream, &reserved[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// checkNew checks one append of a Commit that is known not to be a retry. If the stream already contains the records, a
// different request must have appended them. It is unknown whether that request also made the Commit's other changes,
// so the Commit is refused.
func (e *eval) checkNew(r *vipkvpb.AppendRequest) (*appender, error) {
	a, err := e.appenderWithWindow(r.Stream)
	if err != nil {
		return nil, err
	}
	dup, err := a.check(r)
	if err != nil || dup == nil {
		return a, err
	}
	return nil, a.appendedByOther(dup)
}

func (a *appender) appendedByOther(dup *vipkvpb.AppendResponse) error {
	conflict := a.conflict("another request has appended the records already")
	conflict.DuplicateSeq = dup.FirstSeq
	return conflict
}

// lockStream writes the result of reserve as an intent on the stream's head, unless the intent already exists, and adds
// the reserved sequence numbers to resp. It fails with errEnded if the transaction has ended.
func (e *eval) lockStream(
	r *internalpb.PrewriteRequest, name []byte, reserve func() (pendingAppend, error), resp *internalpb.PrewriteResponse,
) error {
	key := keys.StreamHead(e.Tenant, name)
	if err := e.checkInRange(key); err != nil {
		return err
	}
	in, _, exists, err := e.ownIntent(key)
	if err != nil {
		return err
	}
	if !exists {
		if in, err = e.newIntent(r, key); err != nil {
			return err
		}
		reserved, err := reserve()
		if err != nil {
			return err
		}
		in.version = reserved.append(nil)
		fault.Reached("stream-locked")
		e.set(keys.Data(key), in.append(nil))
	}
	p, err := parsePending(in.version)
	if err != nil {
		return err
	}
	resp.Written = max(resp.Written, uint64(in.written))
	resp.Appended = append(resp.Appended, p.answer(0))
	return nil
}

// reserve returns a pending append. It runs every check that could refuse the append, because the
// transaction's commit must not fail later.
func (e *eval) reserve(r *vipkvpb.AppendRequest) (pendingAppend, error) {
	a, err := e.checkNew(r)
	if err != nil {
		return pendingAppend{}, err
	}
	return a.reserveChecked(r)
}

// reserveChecked is reserve for an append that is new, and whose expectations hold.
func (a *appender) reserveChecked(r *vipkvpb.AppendRequest) (pendingAppend, error) {
	if a.h.version >= a.Now {
		return pendingAppend{}, errTimestampOrder(a.Now, a.h.version)
	}
	if err := a.checkRoom(len(r.Records)); err != nil {
		return pendingAppend{}, err
	}
	return a.prepare(r, cmp.Or(a.txnStart, a.Now))
}

// checkRoom fails unless the tail block has room for the largest id block that an append of count records can write.
// Besides the new ids, that block can hold the ids of the open records, and the ids of a small previous block that
// saveIDs merges into it. Expired blocks count as free space.
func (a *appender) checkRoom(count int) error {
	const idBytesMax = 8 + binary.MaxVarintLen64 + 8 // a hash, a time and a tag
	size := a.h.blockBytes +
		int64(len(a.keys.prefix)+versionOverhead+(2*idBlockRecords+count)*idBytesMax)
	for blocks := a.window.blocks; size > TailBytesMax; blocks = blocks[1:] {
		if len(blocks) == 0 || remembered(blocks[0].newest, a.Now) {
			return a.tailFullError(blocks)
		}
		size -= int64(blocks[0].size)
	}
	return nil
}

// commitStream appends the records in the intent on a stream's head. The records get the commit timestamp. The rows of
// the tail block get Env.Now instead, because the head's version identifies the state of a cached Window, and so must
// be unique to this evaluation. The commit timestamp is not unique: a retry of the command uses it again.
func (e *eval) commitStream(prefix []byte, in *intent, commit proto.Timestamp) error {
	a, err := e.appenderWithWindow(streamName(prefix))
	if err != nil || max(a.h.lastVersion, a.h.membersVersion) >= commit { // already committed; see commitIntent
		return err
	}
	p, err := parsePending(in.version)
	if err != nil {
		return err
	}
	if p.first != a.h.last+1 {
		return rpcerr.Integrity("a stream has changed while a transaction had locked it")
	}
	return a.publishPending(&p, commit)
}

// publishPending writes all that was reserved, and the head.
func (a *appender) publishPending(p *pendingAppend, commit proto.Timestamp) error {
	if err := a.publishRows(p.rows, commit); err != nil {
		return err
	}
	if p.members != nil {
		if err := a.publishMembers(p.members, commit); err != nil {
			return err
		}
	}
	if len(p.records) == 0 {
		return a.replaceHead()
	}
	return a.publish(p, commit)
}

// appends adds the appends of a Commit to its digest.
func (d digester) appends(list []*vipkvpb.AppendRequest) {
	d.number(uint64(len(list)))
	for _, r := range list {
		d.bytes(r.Stream)
		d.bytes(branch.ParseCondition(r.ExpectEpoch).Epoch)
		var expected []byte
		if r.ExpectLastSeq != nil {
			expected = encodeSeq(*r.ExpectLastSeq)
		}
		d.bytes(expected)
		d.number(uint64(len(r.Records)))
		for _, rec := range r.Records {
			d.bytes([]byte(rec.GetClientId()))
			d.bytes(rec.GetBody())
		}
	}
}
