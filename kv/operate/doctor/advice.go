package doctor

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// replicasMin is the number of replicas that a range has at least, each on a node of its own.
const replicasMin = 3

// adapt returns a problem with advice that fits this cluster, of which live nodes run.
func (c Cluster) adapt(p *vipkvpb.Problem, live int) *vipkvpb.Problem {
	p = proto.CloneOf(p)
	if p.Kind == string(problem.NodeDown) && live < replicasMin {
		p.Remedy = fmt.Sprintf("No other node can take its replicas. If it will not return, let a new node join, and then run "+
			"`vipkv node dead %d`. Otherwise start it on its machine.", p.NodeId)
	}
	if p.Command == problem.StartCommand && c.StartCommand != nil {
		p.Command = c.StartCommand(p.NodeId)
	}
	return p
}

// checkBackups notes that no backup of a cluster has ever been completed.
func (r *Report) checkBackups(ctx context.Context, admin Admin) error {
	backups, err := admin.ListBackups(ctx)
	switch code := status.Code(err); {
	case code == codes.FailedPrecondition, code == codes.Unimplemented: // checkVersions reports the unfinished upgrade
		return nil
	case err == nil && !slices.ContainsFunc(backups.Jobs, func(j *vipkvpb.BackupJob) bool { return j.RestorableMs != 0 }):
		r.Note("the cluster has no backup; see vipkv backup run --help")
	}
	for _, j := range backups.GetJobs() {
		if j.Error != "" {
			r.Note("the last run of backup %s failed: %s", j.Name, j.Error)
		}
	}
	return err
}
