package mvcc

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file keeps the labels of a record in its envelope, before the body (gate version.Threads). So they are encrypted, rotated
// and deleted with it. A redacted reply has an envelope too, with only the label of its thread: without that, neither a sync nor
// a watch could tell which thread has lost a reply.

// sealedLabels is the encoded labels of a record: each is its length in one byte, and its text.
type sealedLabels []byte

func encodeLabels(labels []string) (b sealedLabels) {
	for _, l := range labels {
		b = append(append(b, byte(len(l))), l...)
	}
	return b
}

// cutLabels divides the value in the envelope of a labelled record. It begins with the length of the labels (2 bytes).
func cutLabels(value []byte) (labels sealedLabels, body []byte, ok bool) {
	if len(value) < 2 || int(binary.BigEndian.Uint16(value)) > len(value)-2 {
		return nil, nil, false
	}
	end := 2 + int(binary.BigEndian.Uint16(value))
	rest := value[2:end]
	for len(rest) > 0 && int(rest[0]) < len(rest) {
		rest = rest[1+int(rest[0]):]
	}
	return value[2:end], value[end:], len(rest) == 0
}

// all visits the labels in their order.
func (b sealedLabels) all(yield func([]byte) bool) {
	for len(b) > 0 && yield(b[1:1+int(b[0])]) {
		b = b[1+int(b[0]):]
	}
}

func (b sealedLabels) has(text string) bool {
	for l := range b.all {
		if string(l) == text {
			return true
		}
	}
	return false
}

// root is label.RootOf.
func (b sealedLabels) root() uint64 {
	for l := range b.all {
		if root := label.Root(string(l)); root != 0 {
			return root
		}
	}
	return 0
}

// afterRedaction is label.AfterRedaction.
func (b sealedLabels) afterRedaction() sealedLabels {
	if root := b.root(); root != 0 {
		return encodeLabels([]string{label.Thread(root)})
	}
	return nil
}

// recordContent is what the envelope of a record holds.
type recordContent struct {
	digest []byte // of the request, if the version's header has its id
	labels sealedLabels
	body   []byte
}

// hasEnvelope is false for a redacted record that is no reply.
func (r *storedRecord) hasEnvelope() bool { return r.state != recordRedacted || r.labelled }

// appendRecord appends a version of a record to b. It sets rec.labelled.
func (e *eval) appendRecord(b []byte, h header, key []byte, rec *storedRecord, c recordContent) ([]byte, error) {
	rec.labelled = len(c.labels) > 0
	if b = rec.append(h.append(b)); !rec.hasEnvelope() {
		return b, nil
	}
	if h.labelled = rec.labelled; h.labelled {
		c.body = slices.Concat(binary.BigEndian.AppendUint16(nil, uint16(len(c.labels))), []byte(c.labels), c.body)
	}
	if h.hasID && c.digest == nil { // what a redaction leaves of a Replace
		c.digest = make([]byte, digestBytes)
	}
	return e.seal(b, &h, key, c.digest, c.body)
}

// openRecord opens the envelope of a version, if it has one. rec is the parsed version.
func (e *eval) openRecord(h header, key []byte, rec *storedRecord) (c recordContent, err error) {
	if !rec.hasEnvelope() {
		return c, nil
	}
	h.labelled = rec.labelled
	if c.digest, c.body, err = e.open(&h, key, rec.envelope); err != nil || !rec.labelled {
		return c, err
	}
	var ok bool
	if c.labels, c.body, ok = cutLabels(c.body); !ok {
		return recordContent{}, rpcerr.Integrity("the labels of a record are malformed")
	}
	return c, nil
}

// labelsOf returns the labels of a version. It opens no envelope without any.
func (e *eval) labelsOf(h header, key []byte, rec *storedRecord) (sealedLabels, error) {
	if !rec.labelled {
		return nil, nil
	}
	c, err := e.openRecord(h, key, rec)
	return c.labels, err
}

// labelsToKeep returns the labels for the next version of a record. A damaged record must not stop an erasure, so a redaction
// keeps none of those that cannot be read.
func (e *eval) labelsToKeep(h header, key []byte, rec *storedRecord, redacts bool) (sealedLabels, error) {
	labels, err := e.labelsOf(h, key, rec)
	switch {
	case !redacts:
		return labels, err
	case isDamage(err):
		return nil, nil
	}
	return labels.afterRedaction(), err
}

// isDamage reports whether an error says that a stored value cannot be opened, even when all keys are available.
func isDamage(err error) bool {
	_, damaged := errors.AsType[*rpcerr.IntegrityError](err)
	return damaged
}

// labelTexts converts labels for Record.labels.
func (e *eval) labelTexts(labels sealedLabels) (texts []string) {
	for l := range labels.all {
		texts = append(texts, e.text(l))
	}
	return texts
}

// labelBytes returns about what a record's labels add to its stored or encoded size. rec may be nil.
func labelBytes(rec *vipkvpb.Record) (n int) {
	for _, l := range rec.GetLabels().GetItems() {
		n += 4 + len(l)
	}
	return n
}

// NeedsThreads reports whether a record has labels or is quiet, which needs the gate version.Threads. rec may be nil.
func NeedsThreads(rec *vipkvpb.Record) bool {
	return len(rec.GetLabels().GetItems()) > 0 || rec.GetQuiet()
}
