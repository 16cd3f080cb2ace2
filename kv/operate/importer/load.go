package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/operate/importer/spill"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// This file passes the stage to the loader of restores.

const (
	loadMemoryBytes = 96 << 20
	// originPrefix begins TenantOrigin.input, and a hash of the rows follows. So a load is continued only with the same rows.
	originPrefix = "messages "
	// An unfinished load of other rows counts as interrupted once its tenant has not grown for loadSilenceMax.
	loadSilenceMax, loadPoll = 30 * time.Second, 500 * time.Millisecond

	madeByOthers unloadable = "another command has created it meanwhile"
)

// isBeingLoaded reports whether an import of messages has begun a tenant, and has not finished it.
func isBeingLoaded(t *vipkvpb.Tenant) bool {
	return t.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_RESTORING && strings.HasPrefix(t.GetOrigin().GetInput(), originPrefix)
}

// loads is what the loads of all tenants share.
type loads struct {
	*importer
	pool     *load.Pool
	finishes *errgroup.Group // of the tenants that have got all their rows
	mu       sync.Mutex      // guards the importer's results and the calls of SaveCredential, against these goroutines
}

// tenantLoad fills one tenant.
type tenantLoad struct {
	*route
	loader *load.Loader
	// version is that of all rows. Requests overtake each other, and a repeated load must send the same ones.
	version uint64
	err     error // the first one of the loader

	passed        atomic.Uint64 // the number of messages that the loader has got
	conversations int
}

// loadStage fills the tenants with wayLoad, or gives them wayAgain. The reader and the workers must have ended.
func (im *importer) loadStage(ctx context.Context) error {
	defer im.stage.close()
	if err := im.checkStage(ctx); err != nil || !im.uses(wayLoad) {
		return err
	} else if err := im.checkQuota(ctx); err != nil {
		return err
	}
	all := &loads{importer: im, pool: load.NewPool(ctx, im.Admin.Admin(), load.Config{MemoryBytes: loadMemoryBytes})}
	if err := im.checkRoom(ctx, all.pool); err != nil {
		return err
	}
	all.finishes, ctx = errgroup.WithContext(ctx)
	all.finishes.SetLimit(im.Parallel)
	var l *tenantLoad
	finish := func() error {
		last := l
		if l = nil; last == nil || last.loader == nil {
			return nil
		} else if last.err != nil { // at once, so that no further tenant is begun
			return all.finish(ctx, last)
		}
		all.finishes.Go(func() error { return all.finish(ctx, last) })
		return nil
	}
	err := im.stage.rows.Each(func(group string, entries spill.Entries) error {
		t, kind, name := im.parseGroup(group)
		if l == nil || l.route != t {
			if err := finish(); err != nil {
				return err
			}
			if l = (&tenantLoad{route: t}); t.way == wayLoad {
				if err := all.begin(ctx, l); err != nil {
					return fmt.Errorf("tenant %q: %w", t.tenant, err)
				}
			}
		}
		switch {
		case l.loader == nil || l.err != nil:
		case kind == keyGroup:
			l.err = l.passKey(name, entries)
		default:
			l.err = all.passConversation(l, name, entries)
		}
		return ctx.Err()
	})
	if err != nil && l != nil {
		l.err = cmp.Or(l.err, err) // the tenant lacks rows, and must not serve
	}
	err = cmp.Or(finish(), err)
	return cmp.Or(all.finishes.Wait(), err)
}

// warnOfStandbys follows the loads. An operator may have run "standby add --all" since they, or an interrupted attempt, began.
func (im *importer) warnOfStandbys(ctx context.Context) {
	if im.addsAll = nil; im.loadedTenants == 0 || !im.needsStandby(ctx) {
		return
	}
	for _, t := range im.ordered {
		if t.way == wayLoad {
			im.shared.warn(t.first, "the tenant may have no standby, because it was incomplete; run vipkv standby add for it")
		}
	}
}

// begin sets l.loader, unless the tenant gets wayAgain.
func (all *loads) begin(ctx context.Context, l *tenantLoad) error {
	origin := &vipkvpb.TenantOrigin{Kind: "import", Input: fmt.Sprintf("%s%.8x", originPrefix, l.rows.Sum(nil))}
	loader, err := load.BeginShared(ctx, all.Admin.Admin(), &vipkvpb.BeginRestoreRequest{Name: l.tenant, Origin: origin},
		load.Settings{}, load.Share{Pool: all.pool})
	switch code := status.Code(err); {
	case code == codes.Unimplemented: // the cluster has no faster way
		l.way = wayAgain
	case code == codes.AlreadyExists && !l.missing: // see awaitLoad
		l.way = wayAgain
	case code == codes.AlreadyExists:
		all.readAgain(l.route, string(madeByOthers))
	case err != nil:
		return err
	case loader.Finished():
		loader.Close()
		all.readAgain(l.route, string(madeByOthers))
	default:
		l.loader, l.version = loader, uint64(proto.MakeTimestamp(max(loader.Tenant().CreatedMs, l.newestMs), 0))
		all.Progress.beginLoad(l)
		if l.missing {
			all.created = append(all.created, l.tenant)
		}
	}
	return nil
}

func (l *tenantLoad) passKey(key string, entries spill.Entries) error {
	value, err := readValue(entries)
	if err != nil {
		return err
	}
	return l.loader.Key(&vipkvpb.Item{Key: []byte(key), Value: value, Version: l.version})
}

func (all *loads) passConversation(l *tenantLoad, name string, entries spill.Entries) error {
	conversation := []byte(name)
	c, err := readStaged(entries, nil, func(r *vipkvpb.Record) error {
		r.Version = l.version
		for _, a := range r.Annotations.GetItems() {
			a.Version = l.version
		}
		l.passed.Add(1)
		return l.loader.Record(conversation, r)
	})
	if err == nil {
		err = l.loader.Head(conversation, &vipkvpb.HeadResponse{FloorSeq: 1, LastSeq: c.seq, LastVersion: l.version})
	}
	if title := c.end.GetAnnotation(); err == nil && title != nil {
		title.Version = l.version
		err = l.loader.Annotation(conversation, title)
	}
	example := ""
	for i, m := range c.end.GetMembers() {
		if err != nil {
			break
		} else if i == 0 || int64(i) == c.preferred {
			example = m.User
		}
		m.ReadSeq, m.Version = c.seq, l.version
		err = l.loader.Member(conversation, m)
	}
	l.conversations++
	s := stream{shared: &all.shared, tenant: l.tenant, name: name, position: c.seq}
	s.offerExample(example, example != "" && c.preferred >= 0)
	return err
}

// finish makes a tenant serve unless l.err is set, and saves a credential for it.
func (all *loads) finish(ctx context.Context, l *tenantLoad) error {
	err := l.err
	if err == nil {
		_, err = l.loader.Finish(ctx)
	}
	l.loader.Close()
	if err != nil {
		all.Progress.endLoad(l, 0)
		return all.explain(ctx, l, err)
	}
	counts := l.loader.Counts()
	all.Progress.endLoad(l, counts.Records)
	all.shared.addWarnings(l.warnings)
	credential, _, err := EnsureTenant(ctx, all.Admin.Admin(), l.tenant, "")
	all.mu.Lock()
	defer all.mu.Unlock()
	all.loadedTenants, all.loadedConversations = all.loadedTenants+1, all.loadedConversations+l.conversations
	all.loaded.add(tally{messages: counts.Records, appended: counts.Records, members: counts.Members, annotations: counts.Annotations})
	if err != nil {
		return err
	}
	return all.SaveCredential(l.tenant, credential)
}

// explain returns the error for a load that has failed, or nil if appends can go on.
func (all *loads) explain(ctx context.Context, l *tenantLoad, err error) error {
	if load.IsAhead(err) && l.newestMs > l.loader.Tenant().CreatedMs {
		return &Error{Mismatch, fmt.Sprintf("tenant %q: a message is from %s, which is in the cluster's future", l.tenant,
			timeText(time.UnixMilli(l.newestMs))), "compare this machine's clock with the cluster's, and import again"}
	}
	if status.Code(err) == codes.FailedPrecondition { // another import of the same file may have been faster
		if t, _ := all.Admin.Admin().GetTenant(ctx, l.tenant); t.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE {
			all.readAgain(l.route, string(madeByOthers))
			return nil
		}
	}
	if errors.Is(err, context.Canceled) {
		return err
	}
	return fmt.Errorf("tenant %q does not serve yet: %w", l.tenant, err)
}

// awaitLoad precedes the appends to a tenant. It waits while another import loads that, and fails if that import was interrupted.
func (im *importer) awaitLoad(ctx context.Context, t *route) error {
	var most uint64
	for grown, first := time.Now(), true; !t.serves; first = false {
		found, _ := im.Admin.Admin().GetTenant(ctx, t.tenant) // EnsureTenant reports an error
		switch {
		case !isBeingLoaded(found):
			return nil
		case first:
			im.shared.warn(t.first, "another import has begun to load the tenant; this one waits for as long as that makes progress")
		case found.GetStoredBytes() > most:
			grown = time.Now()
		case time.Since(grown) > loadSilenceMax:
			return &Error{Mismatch, fmt.Sprintf("tenant %q does not serve, because an earlier import has not finished", t.tenant),
				"repeat that import with its file and flags, and not from a pipe; or begin anew after vipkv tenant delete " + t.tenant}
		}
		most = max(most, found.GetStoredBytes())
		if err := (wait.Real{}).Sleep(ctx, loadPoll); err != nil {
			return err
		}
	}
	return nil
}
