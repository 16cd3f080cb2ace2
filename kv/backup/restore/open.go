package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Options say which state of a backup is restored.
type Options struct {
	At proto.Timestamp // 0: the newest moment
	// Cluster, if set, is the id of the cluster whose tenants are meant. See AmbiguousError. Nothing is taken from
	// their successors in other clusters, whose erasures and credentials may be those of a drill.
	Cluster string
	// Resume keeps the moment of an earlier attempt although the backup has a newer one. At takes precedence.
	Resume            bool
	SkipBrokenStreams bool // see Source
}

// EarlierAttemptError means that an earlier restore has made the tenant from a moment that is no longer the newest.
type EarlierAttemptError struct {
	Name            string
	Attempt, Newest proto.Timestamp
}

func (e *EarlierAttemptError) Error() string {
	return fmt.Sprintf("an earlier restore has made tenant %s from the backup of %s, but the newest backup is of %s",
		e.Name, archive.Clock(e.Attempt), archive.Clock(e.Newest))
}

// Interrupted reports whether the command that filled a tenant has ended before it made the credential.
func Interrupted(t *vipkvpb.Tenant) bool {
	return t.Phase == vipkvpb.TenantPhase_TENANT_PHASE_RESTORING || t.Credentials == 0
}

// Open returns the source for a restore of a tenant, which is named as for Catalog.Find, into the new tenant as. Errors
// include *AmbiguousError, *EarlierAttemptError, *MissingErasuresError, *archive.NotFoundError and *archive.IncompleteError.
func Open(ctx context.Context, b Backup, catalog *archive.Catalog, name, as string, o Options) (*Source, error) {
	existing, err := b.Admin.GetTenant(ctx, as)
	if err != nil && status.Code(err) != codes.NotFound {
		return nil, err
	}
	if err != nil || !Interrupted(existing) {
		existing = nil
	}
	return open(ctx, b, catalog, name, existing, o)
}

// open is Open with the tenant that an earlier attempt may have made, or nil.
func open(ctx context.Context, b Backup, catalog *archive.Catalog, name string, existing *vipkvpb.Tenant, o Options) (*Source, error) {
	at, attempt := o.At, existing.GetOrigin()
	if attempt.GetKind() != KindRestore || len(attempt.DomainIds) == 0 {
		attempt = nil
	}
	if at == 0 && o.Resume {
		at = proto.Timestamp(attempt.GetAt())
	}
	t, chain, err := catalog.FindIn(ctx, o.Cluster, name, at)
	_, notFound := errors.AsType[*archive.NotFoundError](err)
	if attempt != nil && (err == nil && t.Domain == existing.DomainId && t.Cluster() != attempt.ClusterId ||
		notFound && name == existing.Name && catalog.AwaitsFirstFull(existing.DomainId)) {
		// The new cluster has backed the restored tenant up to the same destination since. That is no newer state to load.
		t, chain, err = catalog.Find(ctx, archive.DomainText(attempt.DomainIds[0]), at)
	}
	if err != nil {
		return nil, err
	}
	if at == 0 && attempt != nil && t.Domain != existing.DomainId && proto.Timestamp(attempt.At) < chain.Last() {
		return nil, &EarlierAttemptError{existing.Name, proto.Timestamp(attempt.At), chain.Last()}
	}
	if err := t.CheckObjects(ctx, chain.UpTo(cmp.Or(at, chain.Last()))); err != nil {
		return nil, err
	}
	b.target, b.cluster = existing.GetDomainId(), o.Cluster
	s, err := FromBackup(ctx, b, t, chain, at)
	if err != nil {
		return nil, err
	}
	if s.SkipBrokenStreams = o.SkipBrokenStreams; o.At == 0 {
		s.warnOfOtherMoments(t)
	}
	if o.Cluster != "" || name == archive.DomainText(t.Domain) {
		return s, nil
	}
	if err := s.checkUnambiguous(t, at, existing.GetDomainId()); err != nil {
		s.Close()
		return nil, err
	}
	for _, other := range catalog.Namesakes(t.Summary) {
		if other.Domain != existing.GetDomainId() {
			s.warnf("tenant %s is that of cluster %s, but cluster %s has one of this name too, last backed up at %s; --tenant %s restores that one",
				t.Name, t.Cluster(), other.Cluster(), archive.Clock(other.Newest()), archive.DomainText(other.Domain))
		}
	}
	return s, nil
}

// warnOfOtherMoments says why the source may have less than a user expects who has not chosen its moment.
func (s *Source) warnOfOtherMoments(t *archive.Tenant) {
	at := proto.Timestamp(s.Origin.At)
	if at < t.Newest() {
		s.warnf("tenant %s keeps the time of the earlier attempt, %s, and lacks the changes up to its newest backup, of %s",
			t.Name, archive.Clock(at), archive.Clock(t.Newest()))
	}
	if r := t.Catalog.LastOmission(t.Summary); r != nil {
		s.warnf("tenant %s was last backed up at %s; the later backups, up to %s, have omitted it",
			t.Name, archive.Clock(t.Newest()), archive.Clock(r.To))
	}
	if taken, ok := t.Catalog.LastTakeOver(t.Summary); ok && taken.First.To <= at {
		s.warnf("the backups of tenant %s since %s are by a recovery or copy of its cluster, which may have lost data; "+
			"--at %d restores the last backup before that, of %s",
			t.Name, archive.Clock(taken.First.To), uint64(taken.Last.To), archive.Clock(taken.Last.To))
	}
}

func (s *Source) warnf(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}
