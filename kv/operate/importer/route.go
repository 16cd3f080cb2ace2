package importer

import (
	"context"
	"errors"
	"fmt"
	"hash"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/operate/importer/spill"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file decides how the messages of each tenant reach the cluster.

type way int

const (
	wayAppend way = iota // they go to the workers as they are read
	// With wayHold, they go there after the whole file, which may need Config.Sort. An import that found this out halfway would have
	// appended messages before which the older ones no longer fit.
	wayHold
	wayLoad // they wait in the stage, for the loader
	// With wayAgain, one of the last two has turned out to be impossible. A second reading passes them to the workers.
	wayAgain
)

// route is the way of one tenant.
type route struct {
	way
	tenant  string
	number  int     // from 0, in the order of the file
	first   message // only its place, for warnings
	serves  bool    // the tenant is known to be active
	missing bool    // it is known not to exist

	// The rest is for wayLoad.
	warnings warnings  // they count only once the tenant is loaded
	bytes    uint64    // of its staged rows
	rows     hash.Hash // of these; see checkStage
	stored   uint64    // a generous estimate of what they count towards a storage quota
	newestMs int64     // the newest original time
}

func (t *route) warn(m message, text string) { t.warnings.add(m.file, m.line, text) }

// errReadAgain ends the first reading of an export whose tenant has got wayAgain.
var errReadAgain = errors.New("the export must be read again")

// routeOf returns the route of a message's tenant. The first message decides.
func (im *importer) routeOf(ctx context.Context, m *message) (*route, error) {
	if t := im.routes[m.tenant]; t != nil {
		return t, nil
	}
	t := &route{tenant: m.tenant, number: len(im.routes), first: message{file: m.file, line: m.line, mayChange: m.mayChange}}
	if im.mayWait && m.timeMs != 0 && !m.mayChange && !im.Sort {
		t.way = wayHold
	}
	if im.mayWait && im.Load {
		current, err := im.currentVersion(ctx)
		if err != nil {
			return nil, err
		}
		found, err := im.Admin.Admin().GetTenant(ctx, m.tenant)
		if t.missing = status.Code(err) == codes.NotFound; err != nil && !t.missing {
			return nil, fmt.Errorf("%s: tenant %q: %w", m.place(), m.tenant, err)
		}
		t.serves = found.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE
		switch {
		case version.Of(current) < version.Guarantees: // older nodes lack the fast calls
		case t.missing && im.needsStandby(ctx):
			im.shared.warn(t.first, "this tenant is filled by appends, which is slower: only then does vipkv standby add --all cover it")
		case t.missing || isBeingLoaded(found):
			t.way = wayLoad
		}
	}
	if t.way != wayLoad && !im.DryRun {
		if err := im.awaitLoad(ctx, t); err != nil {
			return nil, err
		}
	}
	if t.way != wayAppend {
		im.Progress.enter(PhaseReading)
	}
	im.routes[m.tenant], im.ordered = t, append(im.ordered, t)
	return t, nil
}

// needsStandby reports whether the cluster may give its new tenants a standby. It leaves out those that are loaded, which the user
// would take for protected.
func (im *importer) needsStandby(ctx context.Context) bool {
	if im.addsAll == nil {
		s, err := im.Admin.Admin().StandbyStatus(ctx, "")
		im.addsAll = new(s.GetSummary().GetAddsAll() || err != nil && status.Code(err) != codes.Unimplemented)
	}
	return *im.addsAll
}

// take receives each message of the first reading.
func (im *importer) take(ctx context.Context, m message) error {
	t, err := im.routeOf(ctx, &m)
	if err != nil {
		return err
	}
	if m.members == nil {
		im.Progress.read.Add(1)
	} else if t.way == wayHold { // the ends follow the last message of the file
		if err := im.releaseHeld(ctx); err != nil {
			return err
		}
	}
	switch t.way {
	case wayAppend:
		return im.dispatch(ctx, m)
	case wayHold:
		err = im.held.Add(nil, m.pack())
		im.checkSpace(err, wayHold)
		return nil
	case wayLoad:
		if err := im.checkThreads(ctx, &m, t.warn); err != nil {
			return err
		}
		err = im.stage.add(t, m)
	}
	return im.afterStaging(t, err)
}

// takeAgain receives each message of the second reading.
func (im *importer) takeAgain(ctx context.Context, m message) error {
	if t := im.routes[m.tenant]; t == nil {
		return &Error{Mismatch, m.place() + ": the file has changed during the import", "import it again"}
	} else if t.way != wayAgain {
		return nil
	}
	return im.dispatch(ctx, m)
}

// releaseHeld passes the messages of wayHold to the workers, in the order of the file. The whole file must have been read.
func (im *importer) releaseHeld(ctx context.Context) error {
	defer im.held.Close()
	im.Progress.phase.CompareAndSwap(int32(PhaseReading), int32(PhaseStoring))
	if im.checkSpace(im.held.Flush(), wayHold) {
		return nil
	}
	for _, t := range im.ordered {
		if t.way == wayHold {
			t.way = wayAppend
		}
	}
	return im.held.Each(func(_ string, entries spill.Entries) error {
		for packed, err := range entries {
			if err == nil {
				err = im.dispatch(ctx, unpack(packed))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// unloadable says why only appends give the right result for a tenant. The text must not depend on the file.
type unloadable string

func (u unloadable) Error() string { return string(u) }

// afterStaging takes the error of a call of the stage, and returns the one for the reader.
func (im *importer) afterStaging(t *route, err error) error {
	if reason, ok := errors.AsType[unloadable](err); ok {
		im.readAgain(t, string(reason))
	} else if err != nil && !im.checkSpace(err, wayLoad) {
		return err
	}
	if t.way == wayAgain && t.first.mayChange { // the names of the next chats depend on what the tenant has by then
		return errReadAgain
	}
	return nil
}

// checkSpace reports whether err is that of a temporary file. It then frees the file of a way, and gives its tenants wayAgain.
func (im *importer) checkSpace(err error, of way) bool {
	if !errors.Is(err, spill.ErrFile) {
		return false
	}
	if of == wayHold {
		im.held.Close()
	} else {
		im.stage.close()
	}
	for _, t := range im.ordered {
		if t.way == of {
			im.readAgain(t, "the directory that TMPDIR names cannot hold the messages")
		}
	}
	return true
}

func (im *importer) readAgain(t *route, reason string) {
	t.way = wayAgain
	im.shared.warn(t.first, "the file is read again, and this tenant is filled by appends, which is slower: "+reason)
}
