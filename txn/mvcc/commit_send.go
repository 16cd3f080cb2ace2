package mvcc

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the send of a Commit. It makes the checks of eval.send, but its rows wait in a pendingAppend. The intent on the
// head keeps the tail block as it is (I9), so they are still right when the transaction commits.

// send adds a send to the digest of its Commit.
func (d digester) send(r *vipkvpb.SendRequest) {
	d.appends([]*vipkvpb.AppendRequest{appendOfSend(r, recordsOfSend(r))})
	d.bytes([]byte(r.User))
	d.number(uint64(r.RememberMs))
	for _, list := range [][]string{r.Options.GetLabels(), r.Options.GetNotify(), r.Options.GetFollowers()} {
		d.number(uint64(len(list)))
		for _, text := range list {
			d.bytes([]byte(text))
		}
	}
	for _, flag := range []bool{r.Options.GetQuiet(), r.Options.GetKeepCursor()} {
		if flag {
			d.number(1)
		} else {
			d.number(0)
		}
	}
}

// findSend returns an appender for a send, and the send's answer if the stream has its record already.
func (e *eval) findSend(r *vipkvpb.SendRequest) (a *appender, dup *vipkvpb.AppendResponse, err error) {
	if a, err = e.appenderWithWindow(r.Stream); err != nil {
		return nil, nil, err
	}
	a.asSender(r)
	if add := appendOfSend(r, recordsOfSend(r)); r.RememberMs != 0 {
		dup, _, err = a.findRemembered(add, r.RememberMs)
	} else if err = a.checkTimes(add); err == nil {
		dup, err = a.duplicate(add)
	}
	return a, dup, a.hideFromStranger(err)
}

// hideFromStranger replaces a conflict, which describes the head, by NotMember if the sender is none.
func (a *appender) hideFromStranger(err error) error {
	if _, conflict := errors.AsType[*rpcerr.StreamConflictError](err); conflict {
		_, stranger := a.requireMember(a.keys, a.sender)
		return cmp.Or(stranger, err)
	}
	return err
}

// reserveSend is reserve for a send. Its Commit is known not to be a retry (see checkNew).
func (e *eval) reserveSend(r *vipkvpb.SendRequest) (p pendingAppend, err error) {
	a, dup, err := e.findSend(r)
	if err != nil {
		return p, err
	}
	if dup != nil {
		return p, a.appendedByOther(dup)
	}
	add := appendOfSend(r, recordsOfSend(r))
	if err := a.checkExpected(add); err != nil {
		return p, err
	}
	if p, err = a.reserveChecked(add); err != nil {
		return p, err
	}
	if p.rows, err = a.prepareNotices(p.first); err != nil {
		return p, err
	}
	stays, err := a.cursorStays()
	if err != nil {
		return p, err
	}
	if !stays {
		h := header{kind: kindRow, start: a.Now}
		p.addRow(a.keys, a.keys.ofUser(r.User, keys.OfCursor), append(h.append(nil), encodeSeq(p.first)...))
	}
	if r.RememberMs != 0 {
		err = a.reserveRemembered(add, r.RememberMs, &p)
	}
	return p, err
}

// reserveRemembered adds the rows to p that remember the client id of its record.
func (a *appender) reserveRemembered(r *vipkvpb.AppendRequest, rememberMs int64, p *pendingAppend) error {
	apart := *a
	apart.eval = &eval{Env: a.Env, it: a.it} // its batch only collects the rows
	if err := apart.remember(r, rememberMs, func() (uint64, error) { return p.first, nil }); err != nil {
		return err
	}
	for op := range apart.batch.Ops {
		key, _, err := keys.ParseData(op.Key)
		if err != nil {
			return err
		}
		p.addRow(a.keys, key, op.Value)
	}
	return nil
}

func (p *pendingAppend) addRow(s streamKeys, key, stored []byte) {
	p.rows = append(p.rows, key[len(s.prefix):], stored)
}

// publishRows writes pendingAppend.rows with a commit timestamp. A cursor or a state replaces its only version.
func (a *appender) publishRows(rows [][]byte, commit proto.Timestamp) error {
	for pair := range slices.Chunk(rows, 2) {
		key := append(bytes.Clone(a.keys.prefix), pair[0]...)
		if isMemberRow(pair[0]) && key[len(key)-1] == keys.OfState {
			if err := a.publishState(key, pair[1], commit); err != nil {
				return err
			}
			continue
		}
		if isMemberRow(pair[0]) {
			old, err := a.cursorAt(key)
			if err != nil {
				return err
			}
			a.dropCursor(old)
		}
		a.set(keys.Version(key, commit), pair[1])
	}
	return nil
}
