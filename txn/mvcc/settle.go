package mvcc

import (
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// settle applies r.Step (check, commit or abort) to a transaction's keys. It is idempotent.
func (e *eval) settle(r *internalpb.SettleRequest) (*internalpb.SettleResponse, error) {
	e.txnStart = proto.Timestamp(r.Start)
	resp := &internalpb.SettleResponse{}
	for i, k := range r.Keys {
		if e.batch.SizeBytes() >= settleBytes || i > 0 && fault.Buggify("settle-in-steps") {
			resp.Left = uint32(len(r.Keys) - i)
			break
		}
		key := keys.FromRouting(e.Tenant, k)
		if err := e.checkInRange(key); err != nil {
			return nil, err
		}
		if err := e.settleKey(r, key, resp); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func (e *eval) settleKey(
	r *internalpb.SettleRequest, key []byte, resp *internalpb.SettleResponse,
) error {
	in, size, ok, err := e.ownIntent(key)
	if err != nil {
		return err
	}
	if !ok {
		return e.settleMissing(r, key, resp)
	}
	if in.primary {
		resp.Others, resp.OneRound = in.keys, in.oneRound
	}
	switch r.Step {
	case internalpb.SettleRequest_STEP_CHECK:
		resp.Written = max(resp.Written, uint64(in.written))
	case internalpb.SettleRequest_STEP_ABORT:
		e.drop(keys.Data(key), size)
		if in.primary {
			resp.Aborted = true
			e.writeMark(key, txnMark{})
		}
		return e.settlePlace(key, &in, false)
	case internalpb.SettleRequest_STEP_COMMIT:
		e.drop(keys.Data(key), size)
		if in.lockOnly {
			return nil
		}
		if err := e.commitIntent(key, &in, proto.Timestamp(r.Version)); err != nil {
			return err
		}
		if in.primary {
			resp.Committed = r.Version
			e.writeMark(key, txnMark{committed: proto.Timestamp(r.Version), others: in.keys})
		}
	}
	return nil
}

// settleMissing handles a key without an intent of the transaction. Either an earlier attempt settled the key, or it
// never had one.
func (e *eval) settleMissing(
	r *internalpb.SettleRequest, key []byte, resp *internalpb.SettleResponse,
) error {
	if !r.Primary {
		resp.Aborted = r.Step == internalpb.SettleRequest_STEP_CHECK
		return nil
	}
	mark, marked, err := e.readMark(key)
	if err != nil {
		return err
	}
	if !marked && e.txnStart <= e.SafePoint && r.Step == internalpb.SettleRequest_STEP_ABORT {
		// Garbage collection may have removed the mark of a commit, so the outcome is unknown.
		return belowSafePoint(e.txnStart, e.SafePoint)
	}
	if mark.settled && r.Step == internalpb.SettleRequest_STEP_CHECK {
		// The transaction is committed and all its intents were settled. Any intent that the caller has met since comes
		// from a late prewrite. Report an abort, so that the caller removes that intent.
		mark.committed = 0
	}
	resp.Committed, resp.Others = uint64(mark.committed), mark.others
	resp.Aborted = mark.committed == 0
	if !marked {
		e.writeMark(key, txnMark{}) // write an abort mark, in case the prewrite is still in flight
	}
	return nil
}

// commitIntent writes the version of an intent at the commit timestamp. If the key already has a version at or above
// that timestamp, commitIntent writes nothing: the transaction has committed this key before, and the intent comes from
// a copy of the prewrite that was delivered late.
func (e *eval) commitIntent(key []byte, in *intent, commit proto.Timestamp) error {
	if prefix, _, ok := splitStreamKey(key); ok {
		return e.commitStream(prefix, in, commit)
	}
	last, err := e.lookup(key, 0)
	if err != nil {
		return err
	}
	if last.ts >= commit {
		return e.settlePlace(key, in, false)
	}
	if commit < in.written {
		if commit <= e.SafePoint {
			return e.settlePlace(key, in, false) // a late prewrite; garbage collection has removed the committed version
		}
		return fmt.Errorf("%w: commit at %s, intent of %s", ErrTimestampOrder, commit, in.written)
	}
	h, rest, err := parseVersion(in.version)
	if err != nil {
		return err
	}
	h.ahead = e.aheadAfter(&last, &h, commit)
	e.set(keys.Version(key, commit), append(h.append(nil), rest...))
	return e.settlePlace(key, in, true)
}

// forget removes the list of keys from the mark of a committed transaction, once all its intents are gone.
func (e *eval) forget(t *internalpb.ForgetRequest_Transaction) error {
	key := keys.FromRouting(e.Tenant, t.Primary)
	if err := e.checkInRange(key); err != nil {
		return err
	}
	e.txnStart = proto.Timestamp(t.Start)
	mark, _, err := e.readMark(key)
	if err != nil || mark.committed == 0 || mark.settled {
		return err
	}
	markKey := keys.Mark(key, e.txnStart)
	if e.txnStart <= e.SafePoint { // no mark is needed any more (see writeMark)
		e.drop(markKey, mark.size)
	} else if e.discount(markKey, mark.size) > 0 { // 0 if the request lists the transaction twice
		// This overwrites the mark in place. storage.Overlay.Apply allows that only if no later write in the same log
		// entry deletes the mark. None does, because only garbage collection deletes a settled mark.
		e.writeMark(key, txnMark{committed: mark.committed, settled: true})
	}
	return nil
}
