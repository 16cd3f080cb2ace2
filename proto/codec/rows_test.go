package codec

import (
	"runtime"
	"strings"
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestSenderDoesNotKeepItsFrameInMemory(t *testing.T) {
	frame := new(internalpb.BackupRows)
	for range 2000 {
		frame.Rows = append(frame.Rows, &vipkvpb.Change{Record: &vipkvpb.Record{ClientId: strings.Repeat("i", 100), Sender: "ada"}})
	}
	encoded, err := Marshal(frame)
	if err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	senders := make([]string, 50)
	for i := range senders {
		if err := Unmarshal(encoded, frame); err != nil {
			t.Fatal(err)
		}
		senders[i] = frame.Rows[0].Record.Sender
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if after.HeapAlloc > before.HeapAlloc+4<<20 || senders[0] != "ada" {
		t.Errorf("the senders %q have grown the heap from %d to %d bytes", senders, before.HeapAlloc, after.HeapAlloc)
	}
}
