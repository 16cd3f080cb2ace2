package cli

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TenantJSON(t *vipkvpb.Tenant) Object {
	o := Object{
		"id": t.Id, "name": t.Name, "state": proto.Word(t.Phase), "created_ms": t.CreatedMs, "credentials": t.Credentials,
	}
	if t.KeepMs != 0 {
		o["keep_ms"] = t.KeepMs
	}
	if from := t.Origin; from != nil {
		o["origin"] = Object{"kind": from.Kind, "tenant": from.Tenant, "at": from.At}.WithText("at")
	}
	var predecessors []Object
	for _, s := range tenant.Predecessors(t.Id, t.Successions) {
		predecessors = append(predecessors,
			Object{"id": s.PredecessorId, "domain_id": fmt.Sprintf("%016x", s.PredecessorDomain), "replaced": s.At}.WithText("replaced"))
		o["predecessors"] = predecessors
	}
	if t.Fenced {
		o["fenced"] = true
	}
	if t.StoredBytes != nil {
		o["stored_bytes"] = *t.StoredBytes
	}
	if d := t.Deletion; d != nil {
		o["deletion"] = Object{
			"keys_destroyed": d.KeysDestroyed, "bytes_deleted": d.BytesDeleted,
			"ranges_left": d.RangesLeft,
		}
	}
	return o
}

// LiveError explains why a tenant of the running cluster could not be read.
func LiveError(name string, err error) error {
	if old, ok := errors.AsType[*rpcerr.BelowSafePointError](err); ok {
		code, _ := Explain(err)
		return Failf(code, "vipkv restore reaches earlier times from a backup", "tenant %q: %s lies before its history, "+
			"which begins at %s", name, restore.TimeText(old.At), restore.TimeText(old.SafePoint))
	}
	if _, broken := errors.AsType[*restore.BrokenStreamError](err); broken {
		return Failf(ExitCorrupt, "--skip-broken-streams leaves it out", "tenant %q: %w", name, err)
	}
	return fmt.Errorf("tenant %q: %w", name, err)
}
