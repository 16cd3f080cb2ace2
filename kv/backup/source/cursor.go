package source

import (
	"encoding/binary"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The cursor of ReadBackup has the name of a key or stream, which the role backup must not learn. Nor may that role
// make cursors, because the rows after one show which names exist. So from version.Lifecycle on, a cursor is
// sealedCursor followed by an envelope of the tenant's domain. Earlier nodes know only the plain BackupCursor.

const (
	// sealedCursor cannot begin an encoded message.
	sealedCursor = 0
	// cursorSpace begins the key that a cursor is sealed for. It is no keys.Space, and differs from that of frames.
	cursorSpace = 'c'
	// plainCursorMillis is how long after the gate has opened a node still accepts the cursors of running backups.
	plainCursorMillis = 60_000
)

// cursorMeta binds a cursor to its interval.
func (r *reading) cursorMeta() encryption.Meta {
	return encryption.Meta{Key: binary.BigEndian.AppendUint64([]byte{cursorSpace}, uint64(r.From)), Start: uint64(r.To)}
}

func (s *Service) encodeCursor(r *reading) ([]byte, error) {
	plain, err := gproto.Marshal(r.cursor)
	if err != nil || !s.cfg.ClusterVersion.Open(version.Lifecycle) {
		return plain, err
	}
	return r.domain.Seal([]byte{sealedCursor}, r.cursorMeta(), plain)
}

// decodeCursor sets r.cursor.
func (s *Service) decodeCursor(r *reading, encoded []byte) (err error) {
	refusal := rpcerr.Invalid("cursor", "does not come from ReadBackup for this tenant and interval, or its key has been retired")
	sealed := len(encoded) > 0 && encoded[0] == sealedCursor
	if sealed {
		encoded, err = r.domain.Open(nil, r.cursorMeta(), encoded[1:])
	} else if since, ok := s.cfg.InUseSince(version.Lifecycle); ok && s.cfg.NowMs() > since.Physical()+plainCursorMillis {
		return refusal
	}
	r.cursor = new(internalpb.BackupCursor)
	if err != nil || gproto.Unmarshal(encoded, r.cursor) != nil || !frame.Counts(r.cursor.Frames).Valid() || r.cursor.Span != nil && !sealed {
		return refusal
	}
	return nil
}
