package codec

import (
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// fullPage returns a page whose records have every field.
func fullPage(count int) *vipkvpb.HistoryResponse {
	page := &vipkvpb.HistoryResponse{More: true}
	record := filler{Rand: rand.New(rand.NewPCG(1, 2))}.fill(new(vipkvpb.Record).ProtoReflect()).(*vipkvpb.Record)
	for range count {
		page.Records = append(page.Records, record)
	}
	return page
}

func TestPageIsDecodedWithFewAllocations(t *testing.T) {
	want, got := fullPage(50), &vipkvpb.HistoryResponse{}
	b, _ := Marshal(want)
	allocations := testing.AllocsPerRun(10, func() {
		if err := Unmarshal(b, got); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 8 {
		t.Errorf("50 records took %v allocations; does page.go know all fields of a record?", allocations)
	}
	clear(b)
	_ = append(got.Records[0].Body, "an application may append to a body"...)
	if !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzPage(f *testing.F) {
	b, _ := Marshal(fullPage(3))
	for i := range b {
		f.Add(b[:i])
		f.Add(append(append(b[:i:i], b[i]^0x82), b[i+1:]...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, want := &vipkvpb.HistoryResponse{}, &vipkvpb.HistoryResponse{}
		err, wantErr := Unmarshal(b, got), proto.Unmarshal(b, want)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Errorf("got %v, %v; the library has %v, %v", got, err, want, wantErr)
		}
	})
}
