package cluster

import (
	"fmt"
	"strings"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/recovery"
	"github.com/vipkv/vipkv/proto"
)

const planLosses = `
behind       may lack any write after its newest one
gone         no survivor has these keys; they will be empty
quarantined  as behind, and the replica was found to differ from the others

A transaction with keys in such a range and in another may be there in part. A stream that has
lost records gives their sequence numbers to new ones.
`

const planHold = `
The system range may have lost changes: revoked credentials may be valid again, and a tenant
created at the end may be gone with its keys. So all tenants will be suspended until
vipkv cluster recover confirm.
`

// afterNewCluster applies to a recovered cluster, and to a copy.
const afterNewCluster = `Backup jobs stop until they get a new destination, or run once with --take-over. Restore damaged tenants first.
All sync tokens and consumers get Gap.
`

func nodeIDs(ids []proto.NodeID) []uint64 {
	out := []uint64{}
	for _, id := range ids {
		out = append(out, uint64(id))
	}
	return out
}

func planJSON(p *recovery.Plan) cli.Object {
	var spans []cli.Object
	for _, s := range p.Spans {
		spans = append(spans, cli.Object{"id": s.Range, "node": s.Node, "fate": s.Fate, "bytes": max(s.Bytes, 0),
			"newest_write_ms": s.NewestMs}.Bytes("start", s.Start).Bytes("end", s.End))
	}
	return cli.Object{"cluster_id": fmt.Sprintf("%x", p.Cluster), "survivors": nodeIDs(p.Survivors), "lost": nodeIDs(p.Lost),
		"needed": p.Needed(), "suspends_tenants": p.HoldsTenants(), "stale": p.Stale, "ranges": spans,
		"broken_streams": brokenStreamsJSON(p), "unreadable": unreadableJSON(p)}
}

func printPlan(a *cli.App, p *recovery.Plan) error {
	rows := [][]string{{"RANGE", "START", "END", "FATE", "NODE", "SIZE", "NEWEST WRITE"}}
	for _, s := range p.Spans {
		if s.Fate == recovery.Whole {
			continue
		}
		newest := "none"
		if s.NewestMs != 0 {
			newest = time.UnixMilli(s.NewestMs).UTC().Format("2006-01-02T15:04:05.000Z")
		}
		rows = append(rows, []string{cli.U64(uint64(s.Range)), formatBound(s.Start, "first", p.Tenants),
			formatBound(s.End, "last", p.Tenants), string(s.Fate), cli.U64(uint64(s.Node)), cli.Size(uint64(max(s.Bytes, 0))), newest})
	}
	head := fmt.Sprintf("cluster %x\nsurviving: %s\n", p.Cluster, strings.Join(cli.NodeNames(nodeIDs(p.Survivors)), ", "))
	if len(p.Lost) > 0 {
		head += "lost:      " + strings.Join(cli.NodeNames(nodeIDs(p.Lost)), ", ") + "\n"
	}
	if !p.Needed() {
		return a.Printf("%s\n%v\n", head, recovery.ErrNotNeeded)
	}
	if p.Stale != "" {
		head += "warning:   " + p.Stale + "\n"
	}
	if err := a.Printf("%s\n%d of %d ranges may have lost writes:\n\n", head, len(rows)-1, len(p.Spans)); err != nil {
		return err
	}
	if err := a.Table(rows); err != nil {
		return err
	}
	if err := a.Printf("%s", planLosses); err != nil {
		return err
	}
	if err := printDamage(a, p); err != nil || !p.HoldsTenants() {
		return err
	}
	return a.Printf("%s", planHold)
}

func printRecovered(a *cli.App, r *recovery.Result) error {
	rows, nodes := [][]string{{"NODE", "PEERS", "DATA", "IDENTITY"}}, []cli.Object{}
	for _, n := range r.Nodes {
		rows = append(rows, []string{cli.U64(uint64(n.ID)), n.Source.PeerAddress, n.DataDir, n.Identity})
		nodes = append(nodes, cli.Object{"node": n.ID, "peer_address": n.Source.PeerAddress, "data": n.DataDir, "identity": n.Identity})
	}
	if a.JSON {
		return a.PrintJSON(cli.Object{"cluster_id": fmt.Sprintf("%x", r.Cluster), "nodes": nodes, "repeated": r.Repeated,
			"rehearsal": r.Rehearsal, "index_entries_added": r.Index.Added, "index_entries_dropped": r.Index.Dropped,
			"suspended": append([]string{}, r.Suspended...), "plan": planJSON(r.Plan)})
	}
	head := "\ncluster %x is ready to be started\n\n"
	if r.Repeated {
		head = "an earlier run has finished this recovery, and made cluster %x\n\n"
	}
	if err := a.Printf(head, r.Cluster); err != nil {
		return err
	}
	if err := a.Table(rows); err != nil {
		return err
	}
	next := "\nStart each node with its new data and identity directories, and never on its old ones.\n" +
		"Each range has one replica now, so let new nodes join soon (vipkv node join).\n"
	next += afterNewCluster
	if r.Rehearsal {
		next += "This is a rehearsal: the old cluster goes on serving. Keep applications away from the new one.\n"
	} else {
		next += "Nodes of the old cluster stop serving when they meet the new one. For a drill, use --rehearsal instead.\n"
	}
	if r.Index != (recovery.IndexRepairs{}) {
		next += fmt.Sprintf("The index of conversations was rebuilt. Entries added: %d, dropped: %d.\n", r.Index.Added, r.Index.Dropped)
	}
	if len(r.Suspended) > 0 {
		next += fmt.Sprintf("Suspended tenants: %d. Repeat the latest revocations and erasures, then run vipkv cluster recover confirm.\n",
			len(r.Suspended))
	}
	defer a.NoteReplay("NAME")
	return a.Printf("%s", next)
}
