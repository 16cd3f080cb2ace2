package codec_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/codec"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestEncodedRecordsArriveAsRecords(t *testing.T) {
	records := []*vipkvpb.Record{{Seq: 1, Body: []byte("a")}, {Seq: 2, Sender: "ann"},
		{Seq: 300, ClientId: "c", Body: []byte(strings.Repeat("b", 200)), Version: 7}}
	var encoded []byte
	for _, r := range records {
		var err error
		if encoded, err = codec.AppendRecord(encoded, r); err != nil {
			t.Fatal(err)
		}
	}
	if count, bodyBytes := codec.CountRecords(encoded); count != 3 || bodyBytes != 201 {
		t.Errorf("%d records with %d bytes", count, bodyBytes)
	}
	reversed := make([]byte, len(encoded))
	codec.ReverseRecords(reversed, encoded)
	slices.Reverse(records)
	page, got := &vipkvpb.ReadResponse{More: true}, &vipkvpb.ReadResponse{}
	codec.SetEncodedRecords(page, reversed)
	sent, err := codec.Marshal(page)
	if err == nil {
		err = codec.Unmarshal(sent, got)
	}
	if err != nil || len(sent) != codec.Size(page) || !proto.Equal(got, &vipkvpb.ReadResponse{Records: records, More: true}) {
		t.Errorf("%v: %v", got, err)
	}
	got.ProtoReflect().SetUnknown([]byte{15 << 3, 1})
	if codec.EncodedRecords(got) != nil {
		t.Error("a field of a newer node counts as records")
	}
}
