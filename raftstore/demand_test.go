package raftstore

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// demandEnds stands on both sides of a demandTransport.
type demandEnds struct {
	Transport
	report *internalpb.DemandReport
	toldTo []uint64 // the receivers of messages with a report
	heard  []uint64 // the store of each call of Hear
}

func (e *demandEnds) Report() *internalpb.DemandReport { return e.report }

func (e *demandEnds) Hear(from proto.StoreID, _ *internalpb.DemandReport) {
	e.heard = append(e.heard, uint64(from))
}

func (e *demandEnds) Send(m *internalpb.RaftMessage) {
	if m.Demand != nil {
		e.toldTo = append(e.toldTo, m.ToStore)
	}
}

func TestEachReportGoesOnceToEachStore(t *testing.T) {
	ends := &demandEnds{}
	transport := &demandTransport{Transport: ends, demands: ends}
	for _, ends.report = range []*internalpb.DemandReport{nil, {Asked: 1}, {Asked: 2}} {
		for _, to := range []uint64{2, 2, 3, 2} {
			transport.Send(&internalpb.RaftMessage{ToStore: to})
		}
	}
	transport.hear(&internalpb.RaftMessage{FromStore: 2, Strain: &internalpb.Strain{Congested: true}}) // of release 0.3.0
	for _, from := range []uint64{2, 3, 2} {
		transport.hear(&internalpb.RaftMessage{FromStore: from, Demand: ends.report})
	}
	if !slices.Equal(ends.toldTo, []uint64{2, 3, 2, 3}) || !slices.Equal(ends.heard, []uint64{2, 3, 2}) {
		t.Errorf("told %v, heard %v", ends.toldTo, ends.heard)
	}
}
