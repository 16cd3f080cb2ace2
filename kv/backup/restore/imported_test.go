package restore

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An export has the time of an edited record's append only to the millisecond. A redaction must still find the record.
func TestImportedRecordIsItsOriginal(t *testing.T) {
	hash := func(ms, logical int64) [16]byte {
		return recordHash([]byte("room"), &vipkvpb.Record{Seq: 1, AppendedVersion: uint64(proto.MakeTimestamp(ms, logical))})
	}
	if hash(1000, 7) != hash(1000, 0) {
		t.Error("the imported record is not recognised")
	}
	if hash(1000, 7) == hash(1000, proto.StubTime(proto.MakeTimestamp(1000, 7)).Logical()) {
		t.Error("the stub of a lost record is taken for its redaction")
	}
	if hash(1000, 0) == hash(1001, 0) {
		t.Error("a record of a later stream is taken for the same")
	}
}
