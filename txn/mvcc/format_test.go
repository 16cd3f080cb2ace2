package mvcc_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// clearSealer writes the plaintext and the metadata that it is bound to in clear.
type clearSealer struct{}

func (clearSealer) Seal(dst []byte, m storage.Meta, plaintext []byte) ([]byte, error) {
	return fmt.Appendf(dst, "<%x %d %d|%x>", m.Key, m.ExpiryMillis, m.Start, plaintext), nil
}

func (clearSealer) Open([]byte, storage.Meta, []byte) ([]byte, error) {
	return nil, errors.New("not here")
}

// dump evaluates a command on an empty range and returns its writes as text.
func dump(t *testing.T, req *mvcc.Request) string {
	t.Helper()
	c := newCluster()
	req.Tenant = 7
	res, err := evaluate(&mvcc.Env{
		Reader: c.store.NewView(), Sealer: clearSealer{}, Tenant: 7, Now: proto.MakeTimestamp(1000, 1),
		Draw:          func(b []byte) { copy(b, bytes.Repeat([]byte{0xD0}, len(b))) },
		RequestWindow: c.requests,
	}, req)
	if err != nil {
		t.Fatal(err)
	}
	return showBatch(t, res)
}

func showBatch(t *testing.T, res *mvcc.Result) string {
	t.Helper()
	var out strings.Builder
	for op := range res.Batch.Ops {
		value := op.Value
		if i := bytes.IndexByte(value, '<'); i >= 0 && bytes.HasSuffix(value, []byte{'>'}) {
			fmt.Fprintf(&out, "%x = %x %s\n", op.Key, value[:i], value[i:])
		} else {
			fmt.Fprintf(&out, "%x = %x\n", op.Key, value)
		}
	}
	return out.String()
}

// TestFormat pins the bytes of every stored value. If it fails, existing stores can no longer be read.
func TestFormat(t *testing.T) {
	uuid := reqid.New(1002, [16]byte([]byte("0123456789abcdef")))
	id := &vipkvpb.RequestId{Id: uuid[:]}
	put := &vipkvpb.PutRequest{Key: []byte("k"), Value: []byte("v"), TtlMs: 5, RequestId: id}
	del := &vipkvpb.DeleteRequest{Key: []byte("k")}
	app := &vipkvpb.AppendRequest{Stream: []byte("s\x00"), RequestId: id, Records: []*vipkvpb.Record{record("c", "b")}}
	got := "put\n" + dump(t, &mvcc.Request{Message: put}) +
		"delete\n" + dump(t, &mvcc.Request{Message: del}) +
		"append\n" + dump(t, &mvcc.Request{Message: app})
	got += "intent\n" + dump(t, &mvcc.Request{Message: &internalpb.PrewriteRequest{
		Start: 3, Primary: []byte("kk"), Others: [][]byte{[]byte("kb")}, OneRound: true, UntilMs: 2000,
		Part: &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: []byte("k"), Value: []byte("v"), TtlMs: 5}}}}})
	got += "aborted\n" + dump(t, &mvcc.Request{Message: &internalpb.SettleRequest{
		Step: internalpb.SettleRequest_STEP_ABORT, Start: 3, Primary: true, Keys: [][]byte{[]byte("kk")}}})
	want, err := os.ReadFile("testdata/format.txt")
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Fatalf("got\n%s", got)
	}
}

func FuzzStoredValues(f *testing.F) {
	zeros := strings.Repeat("00", 44)
	for _, seed := range []string{"01000000000000000000", "0107" + zeros, "1201" + zeros[:50] + "0000",
		zeros[:48] + "010103", zeros[:48] + "010172ff02016b0176", "3030303030303030e900", "00008000", zeros[:16] + "8000"} {
		b, err := hex.DecodeString(seed)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := mvcc.Reencode(b); err != nil {
			t.Fatal(err)
		}
	})
}
