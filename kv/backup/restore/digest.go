package restore

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Digest is a Sink that hashes a tenant's state. It leaves out what a restore changes: the epochs of streams, the
// versions of keys that expire, the times of redactions, and read cursors. Users compare digests across releases, so the
// input of the hash must not change.
type Digest struct {
	load.Counts
	// SkipExpiring leaves out the keys that have an expiry.
	SkipExpiring bool

	hash    hash.Hash
	scratch []byte
}

// NewDigest returns the digest of an empty tenant.
func NewDigest() *Digest { return &Digest{hash: sha256.New()} }

// Sum returns the SHA-256 in hexadecimal.
func (d *Digest) Sum() string { return hex.EncodeToString(d.hash.Sum(nil)) }

func (d *Digest) add(kind byte, texts [][]byte, numbers ...uint64) error {
	b := append(d.scratch[:0], kind)
	for _, text := range texts {
		b = append(binary.BigEndian.AppendUint64(b, uint64(len(text))), text...)
	}
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	d.scratch = b
	_, err := d.hash.Write(b)
	return err
}

// Key implements Sink.
func (d *Digest) Key(item *vipkvpb.Item) error {
	if d.SkipExpiring && item.ExpiresMs != 0 {
		return nil
	}
	d.Keys, d.Bytes = d.Keys+1, d.Bytes+uint64(len(item.Key)+len(item.Value))
	version := item.Version
	if item.ExpiresMs != 0 {
		version = 0
	}
	return d.add('k', [][]byte{item.Key, item.Value}, version, uint64(item.ExpiresMs))
}

// Record implements Sink. The stream's name is hashed with its head.
func (d *Digest) Record(_ []byte, rec *vipkvpb.Record) error {
	d.Records, d.Bytes = d.Records+1, d.Bytes+uint64(len(rec.ClientId)+len(rec.Sender)+len(rec.Body))
	if rec.Sender != "" {
		if err := d.add('s', [][]byte{[]byte(rec.Sender)}); err != nil {
			return err
		}
	}
	if rec.TimeMs != 0 {
		if err := d.add('t', nil, uint64(rec.TimeMs)); err != nil {
			return err
		}
	}
	if err := d.labels(rec); err != nil {
		return err
	}
	for _, a := range rec.Annotations.GetItems() {
		if err := d.annotation('a', a); err != nil {
			return err
		}
	}
	version := rec.Version
	if rec.State == vipkvpb.RecordState_RECORD_REDACTED {
		version = 0
	}
	return d.add('r', [][]byte{[]byte(rec.ClientId), rec.Body}, rec.Seq, uint64(rec.State), appendedAt(rec), version)
}

// labels hashes a record's labels and whether it is quiet. It adds nothing for a record that has neither.
func (d *Digest) labels(rec *vipkvpb.Record) error {
	for _, l := range rec.Labels.GetItems() {
		d.Bytes += uint64(len(l))
		if err := d.add('l', [][]byte{[]byte(l)}); err != nil {
			return err
		}
	}
	if rec.Quiet {
		return d.add('q', nil)
	}
	return nil
}

// Head implements Sink.
func (d *Digest) Head(stream []byte, head *vipkvpb.HeadResponse) error {
	d.Streams++
	return d.add('h', [][]byte{stream}, head.FloorSeq, head.LastSeq, uint64(head.KeepMs))
}

// Annotation implements Sink. The stream's head has been hashed before.
func (d *Digest) Annotation(_ []byte, a *vipkvpb.Annotation) error { return d.annotation('A', a) }

func (d *Digest) annotation(kind byte, a *vipkvpb.Annotation) error {
	d.Annotations, d.Bytes = d.Annotations+1, d.Bytes+uint64(len(a.User)+len(a.Value))
	return d.add(kind, [][]byte{[]byte(a.User), a.Value}, a.Version)
}

// Member implements Sink. The stream's head has been hashed before.
func (d *Digest) Member(_ []byte, m *vipkvpb.Member) error {
	d.Members, d.Bytes = d.Members+1, d.Bytes+uint64(len(m.User)+len(m.Data))
	readOnly := uint64(0)
	if m.ReadOnly {
		readOnly = 1
	}
	return d.add('m', [][]byte{[]byte(m.User), m.Data}, m.FirstSeq, readOnly, m.Version)
}
