package replica

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func usualMessages() []*raftpb.Message {
	n := func(v uint64) *uint64 { return &v }
	return []*raftpb.Message{
		{Type: raftpb.MsgAppResp.Enum(), To: n(1), From: n(2), Term: n(6), Index: n(1 << 40)},
		{Type: raftpb.MsgHeartbeat.Enum(), To: n(2), From: n(1), Term: n(6), Commit: n(0)},
		{Type: raftpb.MsgApp.Enum(), To: n(2), From: n(1), Term: n(6), LogTerm: n(5), Index: n(10), Commit: n(10),
			Entries: []*raftpb.Entry{
				{Term: n(6), Index: n(11)},
				{Term: n(6), Index: n(12), Data: []byte{}},
				{Term: n(6), Index: n(13), Type: raftpb.EntryConfChangeV2.Enum(), Data: make([]byte, 300)},
			}},
	}
}

func TestUsualMessagesNeedFewAllocations(t *testing.T) {
	for _, m := range usualMessages() {
		allocations := testing.AllocsPerRun(10, func() {
			b, _ := encodeMessage(m)
			_, _ = decodeMessage(b)
		})
		if allocations > 4 {
			t.Errorf("%v takes %v allocations", m, allocations)
		}
	}
}

// A release of raft with further fields needs a look at wire.go, which would not encode them.
func TestRaftHasNoFurtherFields(t *testing.T) {
	for m, want := range map[gproto.Message]int{&raftpb.Message{}: 14, &raftpb.Entry{}: 4} {
		if n := m.ProtoReflect().Descriptor().Fields().Len(); n != want {
			t.Errorf("%T has %d fields, not %d", m, n, want)
		}
	}
}

func FuzzMessagesAgainstTheLibrary(f *testing.F) {
	rare := &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Reject: new(true), RejectHint: new(uint64(3)), Context: []byte("c")}
	for _, m := range append(usualMessages(), rare) {
		b, err := gproto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(b[:len(b)-1])
		f.Add(append(b, b...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		want := new(raftpb.Message)
		wantErr := gproto.Unmarshal(b, want)
		got, err := decodeMessage(b)
		if (err == nil) != (wantErr == nil) || err == nil && !gproto.Equal(got, want) {
			t.Fatalf("%x: got {%v}, %v; want {%v}, %v", b, got, err, want, wantErr)
		}
		if (gproto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, want) != nil {
			return
		}
		wantBytes, _ := gproto.Marshal(want)
		if gotBytes, err := encodeMessage(want); err != nil || !bytes.Equal(gotBytes, wantBytes) {
			t.Fatalf("{%v}: encoded as %x, %v; want %x", want, gotBytes, err, wantBytes)
		}
		for _, e := range want.Entries {
			isWrite(e) // must not panic
		}
	})
}

func TestOnlyWritesAreNoControlEntries(t *testing.T) {
	for cmd, want := range map[*internalpb.Command]bool{
		{ProposalId: 300, EvalTerm: 6, Kind: &internalpb.Command_Write{Write: &internalpb.WriteCommand{}}}: true,
		{Kind: &internalpb.Command_Writes{Writes: &internalpb.WritesCommand{}}}:                            true,
		{EvalTerm: 6, Kind: &internalpb.Command_Split{Split: &internalpb.SplitCommand{}}}:                  false,
		{Kind: &internalpb.Command_Merge{Merge: &internalpb.MergeCommand{}}}:                               false,
		{Kind: &internalpb.Command_Checkpoint{Checkpoint: 1}}:                                              false,
		{}: false,
	} {
		data, err := gproto.Marshal(cmd)
		if err != nil {
			t.Fatal(err)
		}
		if isWrite(&raftpb.Entry{Data: data}) != want || isWrite(&raftpb.Entry{Data: data, Type: raftpb.EntryConfChangeV2.Enum()}) {
			t.Errorf("{%v} is taken for a write: %v", cmd, !want)
		}
	}
}
