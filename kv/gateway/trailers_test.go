package gateway

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestErrorsFitTheTrailersOfStockClients(t *testing.T) {
	key, text := bytes.Repeat([]byte{0xff}, 4096), strings.Repeat("ü", 4096)
	wait := &vipkvpb.LockWait{Owner: key[:16], Key: key}
	for _, long := range []error{
		&rpcerr.DeadlockError{Deadlock: &vipkvpb.Deadlock{Cycle: slices.Repeat([]*vipkvpb.LockWait{wait}, 100)}},
		&rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{Ranges: []*vipkvpb.RangeRoute{{Start: key, End: key}}}},
		rpcerr.Invalid("name", text),
		status.Error(codes.NotFound, text),
	} {
		encoded := rpcerr.Encode(long)
		got := fitTrailers(encoded)
		if n := trailerBytes(status.Convert(got)); n > trailerBytesMax || status.Code(got) != status.Code(encoded) ||
			reflect.TypeOf(rpcerr.Decode(got)) != reflect.TypeOf(long) {
			t.Errorf("%T: %d bytes: %.100v", long, n, got)
		}
	}
	if short := rpcerr.Encode(rpcerr.Invalid("name", text[:1000])); fitTrailers(short) != short || len(wait.Key) != 4096 {
		t.Error("an error that fits, or the original of another, was changed")
	}
}
