package mvcc

import (
	"bytes"
	"cmp"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file sets, deletes and erases annotations. An Annotate takes the same steps as an edit (members_edit.go).

func validAnnotate(r *vipkvpb.AnnotateRequest) error {
	return cmp.Or(validStream(r.Stream), validAnnotation("", r.Seq, r.User, r.Value), validRequestID(r.RequestId))
}

// NewAnnotatePlan validates the request and returns a plan for it. With req.Imported, the caller must enter the user into
// the index.
func NewAnnotatePlan(tenant proto.TenantID, req *vipkvpb.AnnotateRequest) (*EditPlan, error) {
	return &EditPlan{tenant: tenant, annotate: req, leaseMillis: leaseMillisMin}, validAnnotate(req)
}

func (c *Command) annotate(step *internalpb.EditRequest) error {
	r := step.Annotate
	c.initWrite(r, &r.RequestId, c.headKey(r.Stream))
	c.AddsData, c.Price = len(r.Value) > 0, 3*(len(r.Stream)+versionOverhead)+len(r.User)+len(r.Value)
	if goesToRecord(step) {
		c.Route = editRoute(c.Tenant, step)
	} else {
		c.Window, c.Cache, c.ReadsMembers = keys.StreamPrefix(c.Tenant, r.Stream), CacheStreams, true
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.annotate(step) }
	return validAnnotate(r)
}

// annotationWrite is a change of one annotation.
type annotationWrite struct {
	*eval
	stream streamKeys
	seq    uint64
	user   string
	key    []byte

	old     foundVersion // the newest version; its field rest is valid only until the iterator moves
	oldCost int
}

func (e *eval) newAnnotationWrite(s streamKeys, seq uint64, user string) annotationWrite {
	return annotationWrite{eval: e, stream: s, seq: seq, user: user, key: s.annotation(seq, user)}
}

// readOld sets old and oldCost, and leaves the iterator on that version.
func (w *annotationWrite) readOld() (err error) {
	if w.old, err = w.lookup(w.key, 0); err != nil {
		return err
	}
	value, err := w.annotationValue(w.key, &w.old)
	w.oldCost = annotationCost(w.user, value)
	return err
}

func (e *eval) annotate(step *internalpb.EditRequest) (*internalpb.EditResponse, error) {
	r := step.Annotate
	w, digest := e.newAnnotationWrite(streamKeys{keys.StreamPrefix(e.Tenant, r.Stream)}, r.Seq, r.User), digestOfAnnotate(r)
	elsewhere := e.checkInRange(w.key)
	if elsewhere == nil { // a retry gets its answer, whatever has happened since (I11)
		if err := cmp.Or(e.checkIssued(r.RequestId), w.readOld()); err != nil {
			return nil, err
		}
		if earlier, err := w.writtenBefore(r.RequestId, digest); err != nil || earlier != 0 {
			return amended(uint64(earlier), true), err
		}
	} else if goesToRecord(step) {
		return nil, elsewhere
	}
	switch {
	case step.FindAnswer:
		return &internalpb.EditResponse{Unanswered: true}, nil
	case step.Until == 0:
		resp, err := e.admitAnnotation(r, elsewhere != nil, step.LeaseMs)
		if elsewhere != nil && !step.Unanswered && (resp.GetMissing() || refusesEdit(err)) {
			return &internalpb.EditResponse{FindAnswer: true}, nil
		}
		if err != nil || resp != nil {
			return resp, err
		}
	case uint64(e.Now) > step.Until:
		return &internalpb.EditResponse{Expired: true}, nil
	default:
		if f, err := e.lookup(w.stream.record(r.Seq), 0); err != nil || f.kind != kindRecord {
			return nil, cmp.Or(err, errBelowFloor(r.Seq+1)) // purged since the lease began
		}
	}
	return amended(uint64(e.Now), false), w.put(r, digest)
}

func digestOfAnnotate(r *vipkvpb.AnnotateRequest) []byte {
	d := newDigester('A')
	if d.bytes(r.Value); r.IfVersion != nil {
		d.number(*r.IfVersion)
	}
	return d.sum()
}

// writtenBefore returns the version that an earlier attempt of a request has written, or 0. It must directly follow readOld.
func (w *annotationWrite) writtenBefore(id *vipkvpb.RequestId, digest []byte) (proto.Timestamp, error) {
	if id == nil || w.old.ts == 0 {
		return 0, nil
	}
	ofStream := w.Window // versionOf would take it for the window of the key
	w.Window = nil
	f, err := w.versionOf(w.key, reqid.ID(id.Id), w.old)
	if w.Window = ofStream; err != nil || len(f.rest) == 0 { // there is none, or an erasure has left only its id
		return f.ts, err
	}
	stored, _, err := w.open(&f.header, w.key, f.rest)
	if err == nil && !bytes.Equal(stored, digest) {
		err = errReused()
	}
	return f.ts, err
}

// admitAnnotation is admitEdit for an annotation. It also notes the change in the head (I13).
func (e *eval) admitAnnotation(r *vipkvpb.AnnotateRequest, elsewhere bool, leaseMillis int64) (*internalpb.EditResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	first := a.h.floor
	if r.User != "" && !r.Imported {
		m, err := a.requireMember(a.keys, r.User)
		if err != nil {
			return nil, err
		}
		first = hiddenUpTo(&a.h, m) + 1
	}
	switch {
	case !a.h.exists() || r.Seq > a.h.last:
		return &internalpb.EditResponse{Missing: true}, nil
	case r.Seq != 0 && r.Seq < first:
		return nil, errBelowFloor(first)
	}
	if a.h.annotated = a.h.annotated || len(r.Value) > 0; !elsewhere {
		a.h.edited = e.Now
		return nil, a.replaceHead()
	}
	until, err := a.takeLease(r.User, leaseMillis)
	if err == nil && a.h.membersVersion == 0 { // such a lease writes nothing
		err = a.replaceHead()
	}
	return &internalpb.EditResponse{Until: uint64(until)}, err
}

// put checks the request's condition and writes its version. A deletion of nothing writes one too, which stops its retries.
func (w *annotationWrite) put(r *vipkvpb.AnnotateRequest, digest []byte) error {
	var actual uint64
	if w.old.kind == kindPut {
		actual = uint64(w.old.ts)
	}
	if r.IfVersion != nil && *r.IfVersion != actual {
		return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{ActualVersion: actual}}
	}
	if w.seq != 0 {
		if err := w.recount(annotationCost(w.user, r.Value)); err != nil {
			return err
		}
	}
	h := w.header(&vipkvpb.Mutation{Delete: len(r.Value) == 0}, r.RequestId, w.Now)
	return w.write(w.key, &w.old, &h, digest, r.Value)
}

// recount replaces the record's summary. cost is that of the new value, or 0 for a deletion.
func (w *annotationWrite) recount(cost int) error {
	key := w.key[:len(w.stream.prefix)+summaryRowBytes]
	f, err := w.lookup(key, 0)
	if err != nil || f.ts == 0 && cost == 0 { // a summary lasts, and deletions pass the storage quota
		return err
	}
	s, err := summaryOf(&f)
	maxCount, maxCost := max(s.count, MaxAnnotations), max(s.cost, MaxAnnotationSetBytes) // see loadedSetFactor
	s.count, s.cost = s.count+min(cost, 1)-min(w.oldCost, 1), s.cost+cost-w.oldCost
	if err = cmp.Or(err, s.check(maxCount, maxCost)); err != nil {
		return err
	}
	return w.replaceRow(key, s.version, s.size, s.payload())
}

// erasesAnnotation reports whether a version of an annotation is the tombstone of an erasure.
func (f *foundVersion) erasesAnnotation() bool { return !f.hasID && f.erasedAt() != 0 }

// erase replaces all versions by a tombstone, from which watches and backups learn of the deletion. The versions of recent
// requests become tombstones that keep only their ids (I11).
func (w *annotationWrite) erase() error {
	if w.old.ts >= w.Now {
		return errTimestampOrder(w.Now, w.old.ts)
	}
	var versions [][]byte
	var stubs []foundVersion
	lower, upper := keys.DataSpan(w.key, append(bytes.Clone(w.key), 0))
	err := w.each(lower, upper, func(k, v []byte) error {
		f, err := parseItem(k, v)
		if w.delta -= int64(len(k) + len(v)); len(versions) < rangeDeleteMin {
			versions = append(versions, bytes.Clone(k))
		}
		if f.hasID && remembered(f.ts.Physical(), w.Now) && len(stubs) < scrubbedIDsMax {
			f.kind, f.rest = kindTombstone, nil
			stubs = append(stubs, f)
		}
		return err
	})
	if err != nil {
		return err
	}
	if w.removes = true; len(versions) == rangeDeleteMin {
		w.batch.DeleteRange(versions[0], upper)
	} else {
		for _, k := range versions {
			w.batch.Delete(k)
		}
	}
	for _, stub := range stubs {
		w.set(keys.Version(w.key, stub.ts), stub.header.append(nil))
	}
	h := header{kind: kindTombstone, start: w.Now, ahead: w.old.ahead.carried(w.Now)}
	w.set(keys.Version(w.key, w.Now), append(h.append(nil), erasedMember...))
	return w.recount(0)
}

// deleteOwnAnnotation deletes the annotation of a stream that is being deleted, so that a new stream does not inherit it.
func (a *appender) deleteOwnAnnotation() error {
	if !a.h.annotated {
		return nil
	}
	a.h.annotated = false
	key := a.keys.annotation(0, "")
	f, err := a.lookup(key, 0)
	if err != nil || f.kind != kindPut {
		return err
	}
	return a.eval.write(key, &f, &header{kind: kindTombstone, start: a.Now}, nil, nil)
}
