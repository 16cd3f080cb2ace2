package codec

import (
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// fullPage returns a page whose records have every field that a read returns.
func fullPage(count int) *vipkvpb.HistoryResponse {
	page := &vipkvpb.HistoryResponse{More: true}
	record := filler{Rand: rand.New(rand.NewPCG(1, 2))}.fill(new(vipkvpb.Record).ProtoReflect()).(*vipkvpb.Record)
	record.ErasedBefore = nil // only backups have it
	for range count {
		page.Records = append(page.Records, record)
	}
	return page
}

func TestPageIsDecodedWithFewAllocations(t *testing.T) {
	want, got := fullPage(50), &vipkvpb.HistoryResponse{}
	for _, r := range want.Records {
		r.Annotations = nil
	}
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

func TestAnnotationsOfAPage(t *testing.T) {
	want, got := &vipkvpb.ReadResponse{Records: fullPage(10).Records}, &vipkvpb.ReadResponse{}
	b, _ := Marshal(want)
	if n := testing.AllocsPerRun(10, func() { _ = Unmarshal(b, got) }); n > 12 || !proto.Equal(got, want) {
		t.Errorf("got %v with %v allocations, want %v", got, n, want)
	}
	if n, each := AnnotationBytes(b), Size(want.Records[0].Annotations); n != 10*each || each == 0 {
		t.Errorf("10 sets of %d bytes count as %d", each, n)
	}
	want.Records[0].Annotations = nil // the records are all the same one
	if err := proto.Unmarshal(WithoutAnnotations(b), got); err != nil || !proto.Equal(got, want) {
		t.Errorf("without annotations: %v, %v", got, err)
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
