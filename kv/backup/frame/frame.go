// Package frame seals and opens the frames of a backup. A frame is an envelope of package encryption. It is bound to the
// tenant's domain and to its position, so it cannot be moved to another tenant, run or place unnoticed.
package frame

import (
	"encoding/binary"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// space begins the key that a frame is sealed for. It is no keys.Space, so a frame never opens as a stored value.
const space = 'b'

// Position is the place of a frame in a tenant's backup.
type Position struct {
	From, To proto.Timestamp // the interval of the run; From is 0 for the state at To
	Section  vipkvpb.BackupSection
	Index    uint32 // within the section, from 0; see also SpanIndex
}

// The spans of a full backup are read at the same time, so none knows how many frames precede it. Each has indexes of its own.
const (
	SpansMax      = 1 << 8
	SpanFramesMax = 1 << 24
)

// SpanIndex returns the Position.Index of frame n of a span.
func SpanIndex(span, n uint32) uint32 { return span*SpanFramesMax + n }

func (p Position) meta() encryption.Meta {
	key := binary.BigEndian.AppendUint64([]byte{space, byte(p.Section)}, uint64(p.From))
	return encryption.Meta{Key: binary.BigEndian.AppendUint32(key, p.Index), Start: uint64(p.To)}
}

// SealRows returns the frame with the given rows.
func SealRows(d *encryption.Domain, p Position, rows []*vipkvpb.Change) ([]byte, error) {
	return seal(d, p, &internalpb.BackupRows{Rows: rows})
}

// OpenRows returns the rows of a frame. It fails with *encryption.IntegrityError if the frame was changed or moved.
func OpenRows(d *encryption.Domain, p Position, sealed []byte) ([]*vipkvpb.Change, error) {
	content := new(internalpb.BackupRows)
	if err := open(d, p, sealed, content); err != nil {
		return nil, err
	}
	return content.Rows, nil
}

// OpenEncoded is OpenRows for a caller that only passes the rows on to DecodeRows.
func OpenEncoded(d *encryption.Domain, p Position, sealed []byte) ([]byte, error) {
	plain, err := d.Open(nil, p.meta(), sealed)
	return plain, p.wrap(err)
}

// DecodeRows decodes a result of OpenEncoded, which the rows then share.
func DecodeRows(p Position, encoded []byte) ([]*vipkvpb.Change, error) {
	content := new(internalpb.BackupRows)
	err := codec.UnmarshalOwned(encoded, content)
	return content.Rows, p.wrap(err)
}

// SealDescription returns a tenant's last frame in a run.
func SealDescription(d *encryption.Domain, from, to proto.Timestamp, t *internalpb.TenantDescription) ([]byte, error) {
	return seal(d, Position{From: from, To: to, Section: Description}, t)
}

// OpenDescription is the inverse of SealDescription.
func OpenDescription(d *encryption.Domain, from, to proto.Timestamp, sealed []byte) (*internalpb.TenantDescription, error) {
	t := new(internalpb.TenantDescription)
	if err := open(d, Position{From: from, To: to, Section: Description}, sealed, t); err != nil {
		return nil, err
	}
	return t, nil
}

func seal(d *encryption.Domain, p Position, content gproto.Message) ([]byte, error) {
	plain, err := codec.Marshal(content)
	if err != nil {
		return nil, fmt.Errorf("encode a frame: %w", err)
	}
	defer clear(plain)
	return d.Seal(nil, p.meta(), plain)
}

func open(d *encryption.Domain, p Position, sealed []byte, into gproto.Message) error {
	plain, err := d.Open(nil, p.meta(), sealed)
	if err == nil {
		err = codec.UnmarshalOwned(plain, into)
	}
	return p.wrap(err)
}

func (p Position) wrap(err error) error {
	if err != nil {
		return fmt.Errorf("open frame %d of the section %s: %w", p.Index, proto.Word(p.Section), err)
	}
	return nil
}
