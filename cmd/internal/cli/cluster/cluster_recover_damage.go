package cluster

import (
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/recovery"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const planStreams = `
Lost records at the beginning of a stream will be truncated, and the others will read as redacted.
A stream without its head gets a new epoch, and may have lost further records at its end. Its
truncated records may be back, and it keeps its records until vipkv stream retain is called again.
`

const planUnreadable = `
These values cannot be read, because the system range does not have their data keys. If a tenant's
keys were rotated, add the directory of a node with a system range of the right age, or restore the
tenant from a backup afterwards (vipkv restore, vipkv tenant replace).
`

const planAuditGaps = `
vipkv audit verify will report the audit records that are lost as removed.
`

const planOldAudit = `
An old copy lacks its node's later audit files, so vipkv audit verify may report them as cut off.
`

// planTenant names a tenant of a plan.
func planTenant(p *recovery.Plan, id proto.TenantID) string {
	if id == keys.InternalTenant {
		return "(the cluster's own)"
	}
	if name, known := p.Tenants[id]; known {
		return name
	}
	return fmt.Sprintf("(unknown, id %d)", id)
}

func brokenStreamsJSON(p *recovery.Plan) []cli.Object {
	list := []cli.Object{}
	for _, s := range p.Streams {
		lost := []cli.Object{}
		for _, seqs := range s.Lost {
			lost = append(lost, cli.Object{"first_seq": seqs.First, "last_seq": seqs.Last})
		}
		list = append(list, cli.Object{"tenant": p.Tenants[s.Tenant], "tenant_id": s.Tenant, "head_lost": s.HeadLost, "lost": lost,
			"floor_seq": s.Floor, "last_seq": s.Last, "deleted": s.Deleted}.Bytes("stream", s.Name))
	}
	return list
}

func unreadableJSON(p *recovery.Plan) []cli.Object {
	list := []cli.Object{}
	for _, u := range p.Unreadable {
		list = append(list, cli.Object{"tenant": p.Tenants[u.Tenant], "tenant_id": u.Tenant, "data_keys": u.DataKeys, "values": u.Values})
	}
	return list
}

// streamRow describes a broken stream and its repair.
func streamRow(p *recovery.Plan, s *mvcc.BrokenStream) []string {
	var lost []string
	for _, seqs := range s.Lost {
		if seqs.First == seqs.Last {
			lost = append(lost, fmt.Sprintf("record %d", seqs.First))
		} else {
			lost = append(lost, fmt.Sprintf("records %d to %d", seqs.First, seqs.Last))
		}
	}
	if s.HeadLost {
		lost = append(lost, "the head")
	} else if len(lost) == 0 {
		lost = append(lost, "changes of the head")
	}
	result := fmt.Sprintf("records %d to %d", s.Floor, s.Last)
	if s.Deleted {
		result = "deleted"
	} else if s.Floor > s.Last {
		result = "empty"
	}
	return []string{planTenant(p, s.Tenant), fmt.Sprintf("%q", s.Name), strings.Join(lost, ", "), result}
}

// printDamage prints the part of a plan that spans ranges: streams, data keys and the audit log.
func printDamage(a *cli.App, p *recovery.Plan) error {
	section := func(title string, rows [][]string, explanation string) error {
		if len(rows) == 1 {
			return nil
		}
		if err := a.Printf("\n%s:\n\n", title); err != nil {
			return err
		}
		if err := a.Table(rows); err != nil {
			return err
		}
		return a.Printf("%s", explanation)
	}
	rows, explanation := [][]string{{"TENANT", "STREAM", "LOST", "AFTERWARDS"}}, planStreams
	for _, s := range p.Streams {
		if rows = append(rows, streamRow(p, s)); s.Tenant == keys.InternalTenant && strings.HasPrefix(string(s.Name), "audit/") {
			explanation = planStreams + planAuditGaps
		}
	}
	if err := section("Streams that will be repaired", rows, explanation); err != nil {
		return err
	}
	rows = [][]string{{"TENANT", "VALUES", "MISSING DATA KEYS"}}
	for _, u := range p.Unreadable {
		rows = append(rows, []string{planTenant(p, u.Tenant), fmt.Sprint(u.Values), strings.Trim(fmt.Sprint(u.DataKeys), "[]")})
	}
	if err := section("Tenants with unreadable values", rows, planUnreadable); err != nil || p.Stale == "" {
		return err
	}
	return a.Printf("%s", planOldAudit)
}
