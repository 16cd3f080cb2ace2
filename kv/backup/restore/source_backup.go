package restore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Backup says how to read a backup.
type Backup struct {
	Archive *archive.Archive
	// Keys, if set, unwraps the tenants' keys in this process. The cluster of Admin opens all other frames.
	Keys  encryption.KeyService
	Admin *client.Admin
	// SkipLaterRuns leaves the rows of the runs after the moment unread, so their redactions are lost. The key service
	// and the placement policy are those of the newest run that can be read.
	SkipLaterRuns bool
}

// backupReader reads the parts of one tenant.
type backupReader struct {
	archive *archive.Archive
	opener  opener
	source  *Source
}

// FromBackup returns a tenant at a moment of one of its chains, as archive.Catalog.Find selects them. at may be 0 for
// the chain's last moment.
func FromBackup(ctx context.Context, b Backup, t *archive.Tenant, chain archive.Chain, at proto.Timestamp) (*Source, error) {
	if at == 0 {
		at = chain.Last()
	}
	s := &Source{release: func() {}}
	r := &backupReader{archive: b.Archive, source: s}
	if err := r.unlock(ctx, b, t); err != nil {
		return nil, err
	}
	needed := chain.UpTo(at)
	last := needed[len(needed)-1]
	later, newest := laterParts(t, last, at, b.SkipLaterRuns), last
	for _, part := range later {
		s.Frames, newest = s.Frames+uint64(len(part.Section(vipkvpb.BackupSection_BACKUP_SECTION_RECORDS))), part
	}
	var err error
	for _, part := range needed {
		if s.then, err = r.describe(ctx, part); err != nil {
			break
		}
		s.Frames += uint64(len(part.Frames) - 1)
	}
	if err == nil {
		if s.newest, err = r.describe(ctx, newest); err != nil && newest != last {
			err = &LaterRunError{err}
		}
	}
	if err == nil && b.SkipLaterRuns { // the key service and the placement policy must still be the newest ones known (I3)
		for _, part := range slices.Backward(laterParts(t, last, last.To, false)) {
			if d, unreadable := r.describe(ctx, part); unreadable == nil {
				s.newest = d
				break
			}
		}
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	s.Origin = originOf(KindRestore, s.then.Record, uint64(at))
	s.Origin.ClusterId = last.Run.Cluster
	s.state = func(ctx context.Context) (state, error) { return r.state(ctx, needed, later, uint64(at)) }
	return s, nil
}

// laterParts returns the parts that may have redactions after a moment, the oldest first. last holds the moment.
func laterParts(t *archive.Tenant, last *archive.Part, at proto.Timestamp, onlyLast bool) []*archive.Part {
	parts := []*archive.Part{last}
	if !onlyLast {
		parts = append(slices.Concat(t.Chains...), t.Orphans...)
	}
	seen := map[*archive.Part]bool{} // chains may share parts
	parts = slices.DeleteFunc(parts, func(p *archive.Part) (drop bool) {
		drop, seen[p] = p.To <= at || seen[p], true
		return drop
	})
	slices.SortFunc(parts, func(a, b *archive.Part) int { return cmp.Compare(a.To, b.To) })
	return parts
}

// unlock sets r.opener.
func (r *backupReader) unlock(ctx context.Context, b Backup, t *archive.Tenant) error {
	keys, err := b.Archive.Keys(ctx, t.Summary)
	if err != nil {
		return err
	}
	cluster := archiveOpener{b.Admin, keys}
	if r.opener = cluster; b.Keys == nil {
		return nil
	}
	unlocked, err := keys.Unlock(ctx, b.Keys)
	if err != nil {
		return fmt.Errorf("the given keyfile or key service does not unwrap the keys of tenant %s; "+
			"use the keyfile that the cluster had at its last backup: %w", t.Name, err)
	}
	r.opener, r.source.release = localOpener{unlocked, cluster}, unlocked.Close
	return nil
}

// describe opens the description of a part. It is encrypted, unlike the manifest, so it proves that no frame is missing.
func (r *backupReader) describe(ctx context.Context, part *archive.Part) (*internalpb.TenantDescription, error) {
	const section = vipkvpb.BackupSection_BACKUP_SECTION_DESCRIPTION
	refs := part.Section(section)
	if len(refs) != 1 {
		return nil, partError(part, fmt.Errorf("the manifest lists %d descriptions of the tenant", len(refs)))
	}
	sealed, err := r.archive.Frame(ctx, part, refs[0])
	if err != nil {
		return nil, partError(part, err)
	}
	d, err := r.opener.description(ctx, frame.Position{From: part.From, To: part.To, Section: section}, sealed)
	if err != nil {
		return nil, partError(part, err)
	}
	for i, want := range d.Frames {
		s := vipkvpb.BackupSection(i + 1)
		if got := len(part.Section(s)); got != int(want) {
			return nil, partError(part, fmt.Errorf("the manifest lists %d frames of %s, but there were %d", got, proto.Word(s), want))
		}
	}
	return d, nil
}

func partError(part *archive.Part, err error) error {
	return fmt.Errorf("read the run of %s: %w", TimeText(uint64(part.To)), err)
}

// LaterRunError means that a run after the moment cannot be read. Backup.SkipLaterRuns avoids it.
type LaterRunError struct{ Err error }

func (e *LaterRunError) Error() string {
	return "look for later redactions: " + e.Err.Error() +
		"; --skip-later-runs restores without that run, but brings back the records that were redacted after the moment"
}
func (e *LaterRunError) Unwrap() error { return e.Err }

func (r *backupReader) state(ctx context.Context, needed, later []*archive.Part, at uint64) (state, error) {
	redacted := redactions{}
	for _, part := range later {
		_, err := r.describe(ctx, part)
		if err == nil {
			err = redacted.collect(r.pages(ctx, part, vipkvpb.BackupSection_BACKUP_SECTION_RECORDS), at)
		}
		if err != nil && part != needed[len(needed)-1] {
			err = &LaterRunError{err}
		}
		if err != nil {
			return state{}, err
		}
	}
	return state{at: at, redacted: redacted, runs: func(s vipkvpb.BackupSection) (runs []pages) {
		for _, part := range needed {
			runs = append(runs, r.pages(ctx, part, s))
		}
		return runs
	}}, nil
}

func (r *backupReader) pages(ctx context.Context, part *archive.Part, s vipkvpb.BackupSection) pages {
	refs, p := part.Section(s), frame.Position{From: part.From, To: part.To, Section: s}
	return func() (rows []*vipkvpb.Change, err error) {
		if int(p.Index) == len(refs) {
			return nil, io.EOF
		}
		sealed, err := r.archive.Frame(ctx, part, refs[p.Index])
		if err == nil {
			rows, err = r.opener.rows(ctx, p, sealed)
		}
		if err != nil {
			return nil, partError(part, err)
		}
		p.Index++
		r.source.FramesRead.Add(1)
		return rows, nil
	}
}
