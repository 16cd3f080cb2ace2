package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// describesMax is the number of a tenant's descriptions that are read at a time.
const describesMax = 8

// Backup says how to read a backup.
type Backup struct {
	Archive *archive.Archive
	// Keys, if set, unwraps the tenants' keys in this process. The cluster of Admin opens all other frames.
	Keys  encryption.KeyService
	Admin *client.Admin
	// SkipLaterRuns leaves the rows of the runs after the moment unread, so their redactions and erasures are lost. The
	// key service and the placement policy are those of the newest run that can be read.
	SkipLaterRuns bool
	// AllowMissingErasures makes a warning of a *MissingErasuresError. Unlike SkipLaterRuns, it keeps the erasures that are known.
	AllowMissingErasures bool

	target  uint64 // the domain of the tenant that an earlier attempt has made, whose own backups are not read; 0: none
	cluster string // see Options
}

// backupReader reads the parts of one tenant.
type backupReader struct {
	archive *archive.Archive
	tenant  *archive.Tenant
	opener  opener
	source  *Source
	began   time.Time
	waiting []*archive.Part // set by openFuture
}

// FromBackup returns a tenant at a moment of one of its chains, as archive.Catalog.Find selects them. at may be 0 for
// the chain's last moment.
func FromBackup(ctx context.Context, b Backup, t *archive.Tenant, chain archive.Chain, at proto.Timestamp) (*Source, error) {
	s := &Source{}
	r, err := openReader(ctx, b, t, s)
	if err == nil {
		at = cmp.Or(at, chain.Last())
		err = r.prepare(ctx, b, chain.UpTo(at), at)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// openReader returns a reader of a tenant. Its keys are freed with the source.
func openReader(ctx context.Context, b Backup, t *archive.Tenant, s *Source) (*backupReader, error) {
	keys, err := b.Archive.Keys(ctx, t.WithWaitingKeys())
	if err != nil {
		return nil, err
	}
	cluster := archiveOpener{b.Admin, keys}
	r := &backupReader{archive: b.Archive, tenant: t, opener: cluster, source: s, began: time.Now()}
	if b.Keys == nil {
		return r, nil
	}
	unlocked, err := keys.Unlock(ctx, b.Keys)
	if err != nil {
		err = fmt.Errorf("the given keyfile or key service does not unwrap the keys of tenant %s; "+
			"use the keyfile that the cluster had at its last backup: %w", t.Name, err)
		if b.Admin == nil {
			return nil, err
		}
		r.opener = lockedOpener{err, cluster}
		return r, nil
	}
	r.opener, s.releases = localOpener{unlocked, cluster}, append(s.releases, unlocked.Close)
	return r, nil
}

// prepare fills in r.source. needed are the parts that lead to the moment.
func (r *backupReader) prepare(ctx context.Context, b Backup, needed archive.Chain, at proto.Timestamp) (err error) {
	s, last := r.source, needed[len(needed)-1]
	var before, after *internalpb.TenantDescription
	for parts := range slices.Chunk(needed, describesMax) {
		descriptions, err := r.describeAll(ctx, parts)
		if err != nil {
			return err
		}
		for i, part := range parts {
			before, after = after, descriptions[i]
			frame.InheritStarts(after, before)
			s.Frames += uint64(part.FrameCount(frame.Sections()...) - 1)
			s.roughBytes += roughBytes(part)
			s.conversations = s.conversations || frame.Counts(after.Frames).HasConversations()
		}
	}
	if last.To == at {
		before = nil
	}
	s.then = describeAt(uint64(at), r.tenant.NameAt(at), before, after)
	s.Origin = originOf(KindRestore, s.then.Record, uint64(at))
	s.Origin.ClusterId = last.Run.Cluster

	future, err := openFuture(ctx, b, r, at)
	if err != nil {
		return err
	}
	if s.newest, err = future.newest(ctx, b.SkipLaterRuns); err != nil {
		return err
	}
	s.newest = cmp.Or(s.newest, after)
	if slices.ContainsFunc(needed, func(p *archive.Part) bool { return p.FrameCount(frame.Records, frame.Members) > 0 }) {
		if err := future.checkErasuresKnown(); err != nil {
			return err
		}
	}
	if needed.CrossesPromotion(at) {
		s.warnf("tenant %s has no finished full backup between its promotion and this time, so it may have writes of a transaction "+
			"that the promotion has rolled back", s.Origin.Tenant)
	}
	later := future.toSearch(last, b.SkipLaterRuns)
	if s.conversations {
		s.warnOfSparedUsers(later, after.Record)
		if err := future.planGaps(ctx, later, needed); err != nil {
			return err
		}
	}
	for _, part := range later {
		s.Frames += uint64(part.FrameCount(frame.Records, frame.Members))
	}
	searchLast := s.conversations && last.To == at // otherwise last is among the later parts
	if searchLast {
		s.Frames += uint64(last.FrameCount(frame.Members))
	}
	// A detached part may have been read after the newest run, and then has erasures that no run has.
	first := needed[0]
	searchFirst := s.conversations && first.Detached && first != last && !followed(first, r.tenant)
	if searchFirst {
		s.Frames += uint64(first.FrameCount(frame.Members))
	}
	s.state = func(ctx context.Context) (state, error) {
		st := state{at: uint64(at), fullAt: uint64(first.To),
			runs: func(s vipkvpb.BackupSection) []pages { return r.chainPages(ctx, needed, s) }}
		err := future.search(ctx, later, last, after.Record, &st, s.conversations)
		if err == nil && searchLast {
			err = st.erased.collectOvertaking(r.pages(ctx, last, frame.Members), st.at)
		}
		if err == nil && searchFirst {
			err = st.erased.collectOvertaking(r.pages(ctx, first, frame.Members), uint64(first.To))
		}
		if err == nil {
			err = future.checkGaps(ctx, st)
		}
		return st, err
	}
	return nil
}

// describeAll calls describe for some parts at once.
func (r *backupReader) describeAll(ctx context.Context, parts archive.Chain) ([]*internalpb.TenantDescription, error) {
	descriptions, errs := make([]*internalpb.TenantDescription, len(parts)), make([]error, len(parts))
	var calls sync.WaitGroup
	for i, part := range parts {
		calls.Go(func() { descriptions[i], errs[i] = r.describe(ctx, part) })
	}
	calls.Wait()
	return descriptions, cmp.Or(errs...)
}

// describe opens the description of a part. It is encrypted, unlike the manifest, so it proves that no frame is missing.
func (r *backupReader) describe(ctx context.Context, part *archive.Part) (*internalpb.TenantDescription, error) {
	const section = vipkvpb.BackupSection_BACKUP_SECTION_DESCRIPTION
	sealed, err := r.archive.Frames(part, section).Next(ctx)
	if err != nil {
		return nil, partError(part, err)
	}
	d, err := r.opener.description(ctx, frame.Position{From: part.From, To: part.To, Section: section}, sealed)
	if err == nil {
		err = part.CheckCounts(d.Frames, d.SpanFrames)
	}
	if err != nil {
		return nil, partError(part, err)
	}
	return d, nil
}

func partError(part *archive.Part, err error) error {
	return fmt.Errorf("read the run of %s: %w", TimeText(uint64(part.To)), err)
}
