package txn

import (
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/fair/policy"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestWhatTheSchedulerLearnsOfCommands(t *testing.T) {
	key := []byte("k")
	prewrite := &internalpb.PrewriteRequest{Start: 1, Primary: key,
		Part: &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: key}}}}
	settle := &internalpb.SettleRequest{Step: internalpb.SettleRequest_STEP_COMMIT, Start: 1, Version: 2, Keys: [][]byte{key}}
	for name, test := range map[string]struct {
		message                                    gproto.Message
		continued                                  bool
		kind                                       policy.Kind
		hidden, openEnded, continues, notScheduled bool
	}{
		"small put":    {message: &vipkvpb.PutRequest{Key: key, Value: make([]byte, 256)}, kind: policy.SmallWrite},
		"large put":    {message: &vipkvpb.PutRequest{Key: key, Value: make([]byte, 256<<10)}, hidden: true},
		"get":          {message: &vipkvpb.GetRequest{Key: key}, kind: policy.SmallRead},
		"scan":         {message: &vipkvpb.ScanRequest{}, openEnded: true},
		"delete range": {message: &vipkvpb.DeleteRangeRequest{Start: key, At: 1}, openEnded: true},
		"commit after a scan": {message: &vipkvpb.CommitRequest{Mutations: prewrite.Part.Mutations,
			Unchanged: []*vipkvpb.Unchanged{{Start: key, End: []byte("l"), Since: 1}}}, openEnded: true},
		"first prewrite": {message: prewrite, kind: policy.SmallWrite},
		"later prewrite": {message: prewrite, continued: true, continues: true},
		"settle":         {message: settle, continues: true},
		// A follower read that fills its tenant's window would wait for itself.
		"closing a timestamp": {message: &internalpb.CloseTimestampRequest{}, notScheduled: true},
	} {
		cmd, err := mvcc.Parse(mvcc.Request{Tenant: 7, Message: test.message, Continued: test.continued})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		c := &command{Command: cmd}
		if got := c.cost(); c.exempt() != test.notScheduled || !test.notScheduled && (got.Kind != test.kind ||
			got.Hidden > 0 != test.hidden || got.OpenEnded != test.openEnded || got.Continues != test.continues) {
			t.Errorf("%s: %+v, exempt: %v", name, got, c.exempt())
		}
	}
}

func TestReadThatWaitedForAProcessorIsNotPricedByItsTime(t *testing.T) {
	const page = 25 << 10
	calm, preempted, empty := readWork(time.Millisecond, page), readWork(5*time.Millisecond, page), readWork(5*time.Millisecond, 0)
	if calm != 25 || preempted > 2*calm || empty < calm {
		t.Errorf("a page costs %v, or %v on a busy machine, and a long search for nothing %v", calm, preempted, empty)
	}
}
