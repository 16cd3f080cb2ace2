package mvcc

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A request id that comes again with another sender or option is no retry. A new field of a send must join the digest too.
func TestDigestCoversEachFieldOfASend(t *testing.T) {
	seen := map[string]protoreflect.Name{}
	note := func(name protoreflect.Name, r *vipkvpb.SendRequest) {
		digest := string(Digest(&vipkvpb.CommitRequest{Sends: []*vipkvpb.SendRequest{r}}))
		if other, same := seen[digest]; same {
			t.Errorf("%s has the digest of %s", name, other)
		}
		seen[digest] = name
	}
	note("nothing", &vipkvpb.SendRequest{})
	values := map[protoreflect.Kind]any{protoreflect.BytesKind: make([]byte, epochBytes), protoreflect.StringKind: "x",
		protoreflect.BoolKind: true, protoreflect.Uint64Kind: uint64(1), protoreflect.Int64Kind: int64(1)}
	for _, kind := range []gproto.Message{&vipkvpb.SendRequest{}, &vipkvpb.SendOptions{}} {
		for fields, i := kind.ProtoReflect().Descriptor().Fields(), 0; i < fields.Len(); i++ {
			f, m := fields.Get(i), kind.ProtoReflect().New()
			switch {
			case f.Name() == "request_id", f.Name() == "options", f.Name() == "client_id_ms": // a gateway may adjust that time
				continue
			case f.IsList():
				m.Mutable(f).List().Append(protoreflect.ValueOf(values[f.Kind()]))
			default:
				m.Set(f, protoreflect.ValueOf(values[f.Kind()]))
			}
			if o, ok := m.Interface().(*vipkvpb.SendOptions); ok {
				note(f.Name(), &vipkvpb.SendRequest{Options: o})
			} else {
				note(f.Name(), m.Interface().(*vipkvpb.SendRequest))
			}
		}
	}
}

// A range refuses a log entry of 32 MiB as if it were busy, so the caller of such a Commit would try again for ever.
func TestNoticesOfACommitFitIntoOneLogEntry(t *testing.T) {
	r := &vipkvpb.CommitRequest{}
	for i := range maxCommitAppends {
		r.Sends = append(r.Sends, &vipkvpb.SendRequest{Stream: fmt.Append(nil, i), User: "ada",
			Options: &vipkvpb.SendOptions{Labels: []string{"thread:1"}, Notify: []string{"bob"}, Followers: []string{"cy"}}})
	}
	if err := validCommit(r); err != nil {
		t.Fatal(err)
	}
	r.Sends[0].Options.Notify = []string{"bob", "dee"}
	if _, large := errors.AsType[*rpcerr.TooLargeError](validCommit(r)); !large {
		t.Errorf("one user too many: %v", validCommit(r))
	}
	states := maxCommitNotified + maxCommitAppends // a reply may also change its sender's
	if most := maxBatchBytes + maxRequestBytes + states*(memberstate.BytesMax+3*maxStreamNameBytes); most >= 32<<20 {
		t.Errorf("a Commit may write %d bytes", most)
	}
}

// An intent may outlast an upgrade, so its bytes are fixed (docs/internals/formats.md).
func TestFormatOfThePendingSend(t *testing.T) {
	want := pendingAppend{first: 7, epoch: [epochBytes]byte{15: 9}, records: [][]byte{[]byte("r")}, rows: [][]byte{[]byte("k"), []byte("v")},
		members: &pendingMembers{count: 1, bytes: 2, rows: [][]byte{[]byte("u"), []byte("m")}}}
	stored, _ := hex.DecodeString("0000000000000007" + "00000000000000000000000000000009" + "010172" + "ff02016b0176" +
		"0000000100000002" + "020175016d")
	if got, err := parsePending(stored); err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(want.append(nil), stored) {
		t.Errorf("%+v, %v; written as %x", got, err, want.append(nil))
	}
	for n := seqBytes + epochBytes + 4; n < len(stored); n++ {
		if _, err := parsePending(stored[:n]); err == nil && n != len(stored)-13 { // there, it is a send without members
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
}
