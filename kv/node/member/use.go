package member

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
)

// UseDriver is the part of the placement driver that knows what tenants use; see quota.Driver. term is the term in
// which this node leads the system range.
type UseDriver interface {
	Report(term uint64, req *internalpb.UseReport) *internalpb.UseAnswer
	View(term uint64, req *internalpb.UseViewRequest) *internalpb.UseView
}

// SetUseDriver makes the member serve ReportUse and ViewUse. Call it after Assemble, and before the member runs.
func (m *Member) SetUseDriver(d UseDriver) { m.server.use = d }

// SystemTerm returns the term in which this node leads the system range, or 0.
func (m *Member) SystemTerm() uint64 { return m.server.leaderTerm() }

// AdvanceClock sets the cluster's time forward. It fails unless this node leads the system range.
func (m *Member) AdvanceClock(ctx context.Context, toMs int64) error {
	_, err := m.server.oracle.Advance(ctx, toMs)
	return err
}

// ReportUse sends a report to the UseDriver on the node that leads the system range.
func (m *Member) ReportUse(ctx context.Context, req *internalpb.UseReport) (*internalpb.UseAnswer, error) {
	return ask(ctx, m.client, internalpb.PlacementClient.ReportUse, internalpb.PlacementServer.ReportUse, req)
}

// ViewUse asks the UseDriver on the node that leads the system range.
func (m *Member) ViewUse(ctx context.Context, req *internalpb.UseViewRequest) (*internalpb.UseView, error) {
	return ask(ctx, m.client, internalpb.PlacementClient.ViewUse, internalpb.PlacementServer.ViewUse, req)
}

// useTerm returns the term in which this node's UseDriver serves, or the error that names the leader.
func (s *placementServer) useTerm() (uint64, error) {
	if s.use == nil {
		return 0, status.Error(codes.Unimplemented, "this member does not count what tenants use")
	}
	term := s.leaderTerm()
	if term == 0 {
		return 0, s.encodeError(s.redirect())
	}
	return term, nil
}

// ReportUse implements internalpb.PlacementServer.
func (s *placementServer) ReportUse(ctx context.Context, req *internalpb.UseReport) (*internalpb.UseAnswer, error) {
	if req.NodeId == 0 {
		return nil, status.Error(codes.PermissionDenied, "a report must name its node")
	}
	if err := s.checkSender(ctx, proto.NodeID(req.NodeId)); err != nil {
		return nil, err
	}
	term, err := s.useTerm()
	if err != nil {
		return nil, err
	}
	return s.use.Report(term, req), nil
}

// ViewUse implements internalpb.PlacementServer.
func (s *placementServer) ViewUse(_ context.Context, req *internalpb.UseViewRequest) (*internalpb.UseView, error) {
	term, err := s.useTerm()
	if err != nil {
		return nil, err
	}
	return s.use.View(term, req), nil
}

// countedReplication is replication that passes the change of size of each applied write to Config.OnStored.
type countedReplication struct {
	replication
	onStored func(id proto.RangeID, t proto.TenantID, deltaBytes int64)
}

// Propose implements txn.Engine.
func (r countedReplication) Propose(ctx context.Context, id proto.RangeID, cmd *internalpb.Command) error {
	err := r.replication.Propose(ctx, id, cmd)
	r.count(id, cmd, err)
	return err
}

// ProposeAll implements txn.Engine.
func (r countedReplication) ProposeAll(ctx context.Context, ids []proto.RangeID, cmds []*internalpb.Command, ended func(int, error)) {
	r.replication.ProposeAll(ctx, ids, cmds, func(i int, err error) {
		r.count(ids[i], cmds[i], err)
		ended(i, err)
	})
}

func (r countedReplication) count(id proto.RangeID, cmd *internalpb.Command, err error) {
	if err != nil || r.onStored == nil {
		return
	}
	if w := cmd.GetWrite(); w != nil {
		r.onStored(id, proto.TenantID(w.Tenant), w.DeltaBytes)
	}
	for _, w := range cmd.GetWrites().GetWrites() {
		r.onStored(id, proto.TenantID(w.Tenant), w.DeltaBytes)
	}
}

// journalShare returns the part of a disk that journals take. A journal counts as the whole disk once it exceeds the space that is left for
// new data, because it would soon stop all tenants' writes. That spares one which is too small to make a difference.
func journalShare(bytes uint64, disk raftstore.Space) float64 {
	switch {
	case disk.TotalBytes == 0:
		return 0
	case bytes > disk.ReserveBytes/4 && bytes+disk.ReserveBytes > disk.FreeBytes:
		return 1
	}
	return float64(bytes) / float64(disk.TotalBytes)
}
