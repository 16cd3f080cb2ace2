package restore

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// clusterReader reads one tenant of the running cluster at a timestamp.
type clusterReader struct {
	admin  *client.Admin
	tenant uint32
	from   proto.Timestamp // 0: the state at the timestamp at. Otherwise pages has the versions in between
	at     proto.Timestamp
	source *Source
}

// FromCluster returns a tenant of the running cluster at a moment within its history, or now if at is 0. A temporary
// hold keeps that state until Close, or until ctx ends. The present of a standby is its position.
func FromCluster(ctx context.Context, admin *client.Admin, name string, at uint64) (*Source, error) {
	r, err := openCluster(ctx, admin, name, at)
	if err != nil {
		return nil, err
	}
	if tenant.Elsewhere(r.source.newest.Record.GetPairRole()) {
		st, _ := admin.StandbyStatus(ctx, name) // without it, the warning is given
		if !st.GetSummary().GetConnected() || !slices.ContainsFunc(st.Tenants, func(t *vipkvpb.PairedTenant) bool {
			return t.State == vipkvpb.PairState_PAIR_STATE_FOLLOWING && t.LagMs < time.Minute.Milliseconds()
		}) {
			r.source.warnf("this copy of tenant %s is behind its primary, so it may have records and users that are erased there; "+
				"see `vipkv standby status`, and repeat the erasures", name)
		}
	}
	return r.source, nil
}

// EachChange visits the rows of a tenant of the running cluster, as a backup has them (vipkvpb.BackupSection): its versions
// after a timestamp, or its present state if that is 0. If the history is too short, it fails with *rpcerr.BelowSafePointError.
func EachChange(ctx context.Context, admin *client.Admin, name string, after uint64, visit func(*vipkvpb.Change) error) error {
	r, err := openCluster(ctx, admin, name, 0)
	if err != nil {
		return err
	}
	defer r.source.Close()
	r.from = proto.Timestamp(after)
	for _, section := range []vipkvpb.BackupSection{frame.Keys, frame.Heads, frame.Records, frame.Members} {
		c := cursor{next: r.pages(ctx, section)}
		for err = c.advance(); err == nil && c.row != nil; err = c.advance() {
			if err := visit(c.row); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func openCluster(ctx context.Context, admin *client.Admin, name string, at uint64) (*clusterReader, error) {
	t, err := admin.GetTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	owner := strings.ToLower(rand.Text())
	job := "read-" + owner
	held, err := admin.BeginBackup(ctx, &vipkvpb.BeginBackupRequest{Job: job, Owner: owner, Tenants: []string{name},
		At: at, Temporary: true})
	if err != nil {
		return nil, err
	}
	holding, stop := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() { _ = backup.KeepHold(holding, admin, job, owner) }) // without the hold, reads fail
	s := &Source{roughBytes: t.GetStoredBytes(), releases: []func(){func() {
		stop()
		renewer.Wait()
		_ = admin.ReleaseBackup(ctx, &vipkvpb.ReleaseBackupRequest{Job: job}) // it also ends by itself
	}}}
	r := &clusterReader{admin: admin, tenant: t.Id, at: proto.Timestamp(held.To), source: s}
	if s.newest, err = r.describe(ctx); err != nil {
		s.Close()
		return nil, err
	}
	s.then = describeAt(held.To, "", nil, s.newest)
	s.Origin = originOf(KindClone, s.then.Record, held.To)
	s.Origin.ClusterId, s.conversations = held.ClusterId, frame.Counts(s.newest.Frames).HasConversations()
	s.state = func(ctx context.Context) (state, error) {
		return state{at: held.To, runs: func(section vipkvpb.BackupSection) []pages {
			if section == frame.Members && !s.conversations { // the cluster may not know the section
				return nil
			}
			return []pages{r.pages(ctx, section)}
		}}, nil
	}
	s.erasedSince = func(ctx context.Context) (erasures, error) {
		erased := erasures{}
		return erased, erased.collectOvertaking(r.pages(ctx, frame.Members), held.To)
	}
	return r, nil
}

func (r *clusterReader) describe(ctx context.Context) (*internalpb.TenantDescription, error) {
	p := frame.Position{To: r.at, Section: vipkvpb.BackupSection_BACKUP_SECTION_DESCRIPTION}
	resp, err := r.admin.ReadBackup(ctx, &vipkvpb.ReadBackupRequest{Tenant: r.tenant, To: uint64(r.at), Section: p.Section,
		KnowsMembers: true})
	if err != nil {
		return nil, err
	}
	if len(resp.Frames) != 1 {
		return nil, fmt.Errorf("the cluster has sent %d descriptions of the tenant", len(resp.Frames))
	}
	return clusterOpener{r.admin, resp.Keys}.description(ctx, p, resp.Frames[0].Sealed)
}

func (r *clusterReader) pages(ctx context.Context, s vipkvpb.BackupSection) pages {
	var resp *vipkvpb.ReadBackupResponse // the last answer, with the frames that are not yet returned
	depth := 0
	if r.source.share.Pool != nil {
		depth = r.source.depth(s)
	}
	return r.source.readAhead(depth, func() (_ pages, err error) {
		for len(resp.GetFrames()) == 0 {
			if resp != nil && len(resp.Cursor) == 0 {
				return nil, io.EOF
			}
			resp, err = r.admin.ReadBackup(ctx, &vipkvpb.ReadBackupRequest{Tenant: r.tenant, From: uint64(r.from), To: uint64(r.at), Section: s,
				Cursor: resp.GetCursor(), KnowsAnnotations: true, KnowsThreads: true})
			if err != nil {
				return nil, err
			}
		}
		f := resp.Frames[0]
		resp.Frames = resp.Frames[1:]
		o, at := clusterOpener{r.admin, resp.Keys}, frame.Position{From: r.from, To: r.at, Section: s, Index: f.Index}
		if pool := r.source.share.Pool; pool != nil && !pool.Uses(r.admin) { // the load's nodes may be those of another cluster
			return func() ([]*vipkvpb.Change, error) { return o.rows(ctx, at, f.Sealed) }, nil
		}
		return func() ([]*vipkvpb.Change, error) { return r.source.openRows(ctx, o, at, f.Sealed) }, nil
	})
}
