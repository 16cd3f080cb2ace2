package admin

import (
	"context"

	"github.com/vipkv/vipkv/proto/lineage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Lineage records where the cluster's data has come from; see succession.Lineage.
type Lineage interface {
	Steps(context.Context) (lineage.Steps, error)
	NoteRestore(context.Context, *vipkvpb.TenantOrigin) error
}

func (s Safeguards) ancestors(ctx context.Context) (steps lineage.Steps) {
	if s.Lineage != nil {
		steps, _ = s.Lineage.Steps(ctx) // alarms reads the same range, and reports its failure
	}
	return steps
}

func (s Safeguards) noteRestore(ctx context.Context, origin *vipkvpb.TenantOrigin) error {
	if s.Lineage == nil {
		return nil
	}
	return s.Lineage.NoteRestore(ctx, origin)
}
