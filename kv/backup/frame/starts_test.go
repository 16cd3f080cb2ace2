package frame

import (
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func withStarts(frames Counts, newest uint64) *internalpb.TenantDescription {
	return &internalpb.TenantDescription{Frames: frames, Record: &internalpb.TenantRecord{Eras: []*vipkvpb.Era{
		{Domain: 1, Starts: starts.List{}.With(1, 10).With(2, 20)},
		{Domain: 2, After: 30, Starts: starts.List{}.With(3, 30).With(newest, 40)}}}}
}

func TestOnlyKnownStartsAreOmitted(t *testing.T) {
	counts := func(s vipkvpb.BackupSection) Counts {
		c := make(Counts, Members)
		c[s-Keys] = 1
		return c
	}
	previous := withStarts(nil, 4)
	known := OmitKnownStarts(previous, 0)
	for name, c := range map[string]struct {
		d       *internalpb.TenantDescription
		omitted bool
	}{
		"no rows":                        {withStarts(nil, 4), true},
		"keys":                           {withStarts(counts(Keys), 4), true},
		"records":                        {withStarts(counts(Records), 4), false},
		"members":                        {withStarts(counts(Members), 4), false},
		"another start at the same time": {withStarts(nil, 5), false},
	} {
		whole := gproto.CloneOf(c.d.Record)
		if OmitKnownStarts(c.d, known); gproto.Equal(c.d.Record, whole) == c.omitted {
			t.Errorf("%s: the stored record is %v", name, c.d.Record)
		}
		if InheritStarts(c.d, previous); !gproto.Equal(c.d.Record, whole) {
			t.Errorf("%s: the restored record is %v, want %v", name, c.d.Record, whole)
		}
	}
}
