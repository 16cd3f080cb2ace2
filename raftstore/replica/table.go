package replica

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file applies entries whose rows are in a staged table instead of the log (I24, ADR 0099).

// Ingest asks the driver to add the rows of a staged table to the engine. A crash must not keep them without all earlier batches,
// nor a later batch without them. It may be repeated after a crash.
type Ingest struct {
	Table *internalpb.StagedTable
	// HeldEnd is RangeState.HeldEnd. If it is not empty, the driver must add only the result of Held.
	HeldEnd []byte
}

// Held returns those of the table's rows that the replica has not yielded (I20).
func (in Ingest) Held(rows *storage.Batch) *storage.Batch {
	if len(in.HeldEnd) == 0 {
		return rows
	}
	return new(opsBefore(rows, in.HeldEnd))
}

// IsIngesting reports whether a replica's data may have the rows of the entry after its applied index. A range snapshot passes
// that on, to a member that has staged the same table.
func IsIngesting(s *internalpb.RangeState) bool { return s.TableIndex > s.AppliedIndex }

// TableIsObsolete reports whether a replica with this state rejects every later entry that names the table.
func TableIsObsolete(t *internalpb.StagedTable, s *internalpb.RangeState) bool {
	return s.AppliedTerm > t.Term || s.Desc.Epoch.Version > t.EpochVersion ||
		s.Desc.Epoch.Conf > t.EpochConf || // a replica that has joined since lacks the table
		s.TableIndex > t.AppliedIndex && !IsIngesting(s)
}

// applyTable applies a TableCommand, and stores the verdict in o. It returns false if the entry must wait for Core.Ingested.
func (r *replica) applyTable(e *raftpb.Entry, cmd *internalpb.Command, t *internalpb.TableCommand, ack *applyAck, o *Outcome) bool {
	if o.Verdict, o.Reason = r.checkTable(e, cmd, t); o.Verdict != Applied {
		return true
	}
	r.state.TableIndex = e.GetIndex()
	if t.Table == nil {
		return true
	}
	if r.ingested != e.GetIndex() {
		ack.ingest, r.ingesting = &Ingest{Table: t.Table, HeldEnd: r.state.HeldEnd}, true
		r.applyInFlight++ // so the replica keeps its keys meanwhile (I23)
		return false
	}
	r.state.Bytes += t.Write.DeltaBytes
	r.noteRetention(t.Write)
	return true
}

func (r *replica) checkTable(e *raftpb.Entry, cmd *internalpb.Command, t *internalpb.TableCommand) (Verdict, string) {
	if v := r.checkEpochAndTerm(e, cmd); v != Applied || t.Table == nil {
		return v, ""
	}
	if t.Write == nil || t.Table.RangeId != uint64(r.id) {
		return Refused, "the table is not for this range"
	}
	if TableIsObsolete(t.Table, r.state) {
		return QueueFull, "the range has changed since its table was staged"
	}
	var bounds storage.Batch
	bounds.Set(t.FirstKey, nil)
	bounds.Set(t.LastKey, nil)
	if err := r.checkOps(&bounds, proto.TenantID(t.Write.Tenant)); err != nil {
		return Refused, err.Error()
	}
	return Applied, ""
}

// Ingested reports that the driver has carried out an element of Effects.Ingests.
func (c *Core) Ingested(in Ingest) {
	c.guard(func() {
		r := c.replicas[proto.RangeID(in.Table.RangeId)] // applyInFlight has kept it
		r.ingesting, r.ingested = false, r.state.TableIndex
		r.applyInFlight--
		r.runApplies()
		c.markDirty(r)
	})
}
