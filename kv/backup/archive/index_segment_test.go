package archive

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func TestStartsDoNotEndAStretch(t *testing.T) {
	s := newSegment()
	for from := range proto.Timestamp(5) {
		run := &Run{To: from + 1}
		s.addManifest(&Manifest{Run: run, Parts: []*Part{{Run: run, Domain: 1, From: from, To: run.To, StartsSum: uint64(from)}}})
	}
	if len(s.stretches) != 1 {
		t.Errorf("one chain makes %d stretches", len(s.stretches))
	}
}
