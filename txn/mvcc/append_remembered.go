package mvcc

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An AppendRemembered writes a row into the tail block for each client id, in the batch that appends the records. The
// rows are looked up one by one, so they take no memory. They stay with the head in a split, and a truncation does not
// touch them. They expire like plain keys, and only garbage collection deletes them. A ledger bounds their size
// (append_ledger.go).

const (
	rowRemembered = 'c' // a client id; its hash follows

	rememberedHashBytes = 16
	rememberMillisMax   = 7 * 24 * 3600 * 1000
)

func (c *Command) appendRemembered(r *vipkvpb.AppendRememberedRequest) error {
	if r.RememberMs < RequestWindowMillis || r.RememberMs > rememberMillisMax {
		return rpcerr.Invalid("remember_ms", "must be between 10 minutes and 7 days")
	}
	if err := c.append(r.Append); err != nil {
		return err
	}
	for _, rec := range r.Append.Records {
		if rec.GetClientId() == "" {
			return rpcerr.Invalid("records.client_id", "must not be empty if it is to be remembered")
		}
	}
	c.Price += (len(c.Window) + versionOverhead) * (len(r.Append.Records) + 1)
	c.run = func(e *eval) (gproto.Message, error) {
		a, err := e.newAppender(r.Append.Stream)
		if err != nil {
			return nil, err
		}
		return a.appendRemembered(r.Append, r.RememberMs)
	}
	return nil
}

func (a *appender) appendRemembered(r *vipkvpb.AppendRequest, rememberMs int64) (*vipkvpb.AppendResponse, error) {
	resp, plainWasFirst, err := a.findRemembered(r, rememberMs)
	if resp != nil && !plainWasFirst { // otherwise the ids of that Append are remembered from now on
		return resp, err
	}
	if err == nil && resp == nil {
		err = a.checkExpected(r)
	}
	if err != nil {
		return nil, err
	}
	err = a.remember(r, rememberMs, func() (first uint64, err error) {
		if resp == nil {
			resp, err = a.write(r)
		}
		return resp.GetFirstSeq(), err
	})
	return resp, err
}

// findRemembered is duplicate for an append whose ids are to be remembered. plainWasFirst is true if the stream has the records,
// but does not remember them.
func (a *appender) findRemembered(r *vipkvpb.AppendRequest, rememberMs int64) (dup *vipkvpb.AppendResponse, plainWasFirst bool, err error) {
	if err := a.checkRememberedTimes(r, rememberMs); err != nil {
		return nil, false, err
	}
	if err := a.loadWindow(); err != nil {
		return nil, false, err
	}
	dup, err = a.answerRetry(r, func(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
		dup, err := a.rememberedDuplicate(r)
		if err == nil && dup == nil {
			dup, err = a.matchIDs(r)
			plainWasFirst = dup != nil
		}
		return dup, err
	})
	return dup, plainWasFirst, err
}

// remember writes the rows of a request's client ids, and charges them to the ledgers. It calls number for the sequence number of
// the first record once the rows are known to fit.
func (a *appender) remember(r *vipkvpb.AppendRequest, rememberMs int64, number func() (uint64, error)) error {
	// A client id is accepted up to and including its time plus rememberMs, and that time may be ahead.
	h := header{kind: kindRow, start: a.Now, expiry: a.Now.Physical() + rememberMs + RequestAheadMillis + 1}
	row := func(clientID string, seq uint64) (key, value []byte) {
		return keys.Version(a.rememberedKey(clientID), a.Now), binary.BigEndian.AppendUint64(h.append(nil), seq)
	}
	key, value := row("", 0) // all rows have this size
	if err := a.charge(int64((len(key)+len(value))*len(r.Records)), h.expiry); err != nil {
		return err
	}
	first, err := number()
	if err != nil {
		return err
	}
	for i, rec := range r.Records {
		a.set(row(rec.ClientId, first+uint64(i)))
	}
	return nil
}

// checkRememberedTimes is checkTimes for client ids that are accepted for rememberMs.
func (a *appender) checkRememberedTimes(r *vipkvpb.AppendRequest, rememberMs int64) error {
	if err := a.checkIssued(r.RequestId); err != nil {
		return err
	}
	// Garbage collection may have passed a command that has waited since it took its timestamp.
	now := max(a.Now, a.SafePoint).Physical()
	accepted := reqid.Window{AgeMillis: rememberMs, AheadMillis: RequestAheadMillis}
	for _, rec := range r.Records {
		if rec.ClientIdMs == 0 {
			continue
		}
		if outside, ok := errors.AsType[*rpcerr.RequestOutsideWindowError](accepted.Check(rec.ClientIdMs, now)); ok {
			outside.ClientId = true
			return outside
		}
	}
	return nil
}

// rememberedKey returns the key of a client id's row. It depends on the epoch, so a new stream knows no old ids.
func (a *appender) rememberedKey(clientID string) []byte {
	id := recordID{id: []byte(clientID)}.by(a.sender).id
	if a.sender != "" {
		id = slices.Insert(id, 0, 0xFF) // no client id begins so, because it is valid UTF-8
	}
	return a.hashedRow(rowRemembered, id)
}

// hashedRow returns the key of a row of the tail block that is named by a hash of the stream's epoch and of id.
func (a *appender) hashedRow(kind byte, id []byte) []byte {
	sum := sha256.Sum256(slices.Concat(a.h.epoch[:], id))
	return a.keys.row(kind, sum[:rememberedHashBytes]...)
}

// rememberedDuplicate is matchIDs for the remembered ids. It puts those of the request into a window of their own.
func (a *appender) rememberedDuplicate(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	found := &Window{}
	for i, rec := range r.Records {
		f, err := a.lookup(a.rememberedKey(rec.ClientId), 0)
		if err != nil {
			return nil, err
		}
		if f.ts == 0 || f.expiry <= a.Now.Physical() {
			continue
		}
		if f.kind != kindRow || len(f.rest) != seqBytes {
			return nil, errMalformed("remembered id", f.rest)
		}
		found.add(binary.BigEndian.Uint64(f.rest), windowID{hash: a.idOf(r, i).hash(a.h.epoch), at: a.Now.Physical()})
	}
	search := *a
	search.window = found
	return search.matchIDs(r)
}
