package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// LaterRunError means that a run after the moment cannot be read. Backup.SkipLaterRuns avoids it.
type LaterRunError struct{ Err error }

func (e *LaterRunError) Error() string {
	return "look for later redactions: " + e.Err.Error() +
		"; --skip-later-runs restores without the later runs, but brings back the records that were redacted in them, " +
		"and the users that were erased"
}
func (e *LaterRunError) Unwrap() error { return e.Err }

// future is what an archive has after a moment, of a tenant and of those that have replaced it since. A restore takes
// its redactions, erasures, key service and placement policy from there.
type future struct {
	at     proto.Timestamp
	line   []*backupReader // the tenant's, then those of its successors that can be read
	strict bool            // the operator has not accepted that erasures are missing
	forked bool            // search has met rows of another history, which a start from disk images has left
	doubts doubts          // of the last search
}

// openFuture opens the successors of own's tenant. Unless b.SkipLaterRuns is set, it fails if any run is unusable.
func openFuture(ctx context.Context, b Backup, own *backupReader, at proto.Timestamp) (*future, error) {
	f, catalog := &future{at: at, line: []*backupReader{own}, strict: !b.AllowMissingErasures && !b.SkipLaterRuns}, own.tenant.Catalog
	waiting, err := own.tenant.Waiting(ctx, at)
	if err != nil && !b.SkipLaterRuns {
		return nil, &LaterRunError{err}
	}
	own.waiting = waiting
	for _, s := range catalog.Successors(own.tenant.Summary, at) {
		if s.Domain == b.target {
			continue
		}
		if b.cluster != "" && s.Cluster() != b.cluster {
			own.source.warnf("the redactions and erasures that cluster %s has made in its tenant %s are not applied", s.Cluster(), s.Name)
			continue
		}
		t, err := catalog.Load(ctx, s)
		var r *backupReader
		if err == nil {
			r, err = openReader(ctx, b, t, own.source)
		}
		if err == nil {
			r.waiting, err = t.Waiting(ctx, at)
		}
		if err == nil {
			f.line = append(f.line, r)
		} else if !b.SkipLaterRuns {
			return nil, &LaterRunError{successorError(s, err)}
		}
	}
	if err := f.checkWhole(catalog); err != nil && !b.SkipLaterRuns {
		return nil, &LaterRunError{err}
	}
	return f, nil
}

func successorError(s *archive.Summary, err error) error {
	return fmt.Errorf("tenant %s was replaced since, by the one with the domain id %s: %w", s.Name, archive.DomainText(s.Domain), err)
}

// parts returns those of a tenant's parts, and of some more, that end after the moment, the oldest first.
func (f *future) parts(t *archive.Tenant, more ...*archive.Part) []*archive.Part {
	parts := slices.DeleteFunc(slices.Concat(t.Parts(), t.Orphans, more), func(p *archive.Part) bool { return p.To <= f.at })
	slices.SortStableFunc(parts, func(a, b *archive.Part) int { return cmp.Compare(a.To, b.To) })
	return parts
}

// checkWhole fails if a run after the moment is missing or damaged, and no other run has its changes.
func (f *future) checkWhole(catalog *archive.Catalog) error {
	if f.line[0].tenant.PrunedAfter(f.at) {
		return errors.New("`vipkv backup prune` has deleted later runs")
	}
	if err := f.line[0].tenant.CheckPruneMarks(f.at); err != nil {
		return err
	}
	for _, r := range f.line {
		parts := f.parts(r.tenant, r.waiting...)
		covered := func(run proto.Timestamp) bool {
			return run <= f.at || slices.ContainsFunc(parts, func(p *archive.Part) bool { return p.From != 0 && p.From < run && run <= p.To })
		}
		gone := func(run proto.Timestamp) bool { // an earlier run already lacks the tenant
			return r.tenant.Gone && slices.ContainsFunc(catalog.Runs, func(o *archive.Run) bool { return r.tenant.Newest() < o.To && o.To < run })
		}
		for _, err := range catalog.Damaged {
			if run, ok := errors.AsType[*archive.DamagedRunError](err); ok && !covered(run.To) && !gone(run.To) {
				return err
			}
		}
		for _, p := range slices.Concat(r.tenant.Orphans, r.waiting) {
			announced := p.From == p.Awaits && !slices.Contains(r.tenant.Orphans, p) // it follows the unfinished full part
			if !announced && !covered(p.From) && !slices.ContainsFunc(parts, func(o *archive.Part) bool { return o.To == p.From }) {
				return fmt.Errorf("the manifest of the run of %s is missing", archive.Clock(p.From))
			}
		}
	}
	return nil
}

// newest returns the customer's newest description after the moment, or nil if there is none. If lenient is true, it
// passes over those that cannot be read.
func (f *future) newest(ctx context.Context, lenient bool) (*internalpb.TenantDescription, error) {
	line, name := slices.Clone(f.line), f.line[0].tenant.NameAt(f.at)
	if i := slices.IndexFunc(line, func(r *backupReader) bool { return r.tenant.Name == name && len(r.tenant.MovedTo) == 0 }); i >= 0 {
		line = append(slices.Delete(line, i, i+1), f.line[i]) // after an undone replacement, that is not the last successor
	}
	for _, r := range slices.Backward(line) {
		for _, part := range slices.Backward(f.parts(r.tenant, r.waiting...)) {
			if d, err := r.describe(ctx, part); err == nil {
				return d, nil
			} else if !lenient {
				return nil, f.wrap(r, err)
			}
		}
	}
	return nil, nil
}

func (f *future) wrap(r *backupReader, err error) error {
	if r != f.line[0] {
		err = successorError(r.tenant.Summary, err)
	}
	return &LaterRunError{err}
}

// laterPart is a part that a restore searches for redactions and erasures.
type laterPart struct {
	*archive.Part
	reader  *backupReader
	waiting bool // see archive.Tenant.Waiting
}

// toSearch returns the parts that may have redactions after the moment. last is the part that holds the moment.
func (f *future) toSearch(last *archive.Part, onlyLast bool) (parts []laterPart) {
	for _, r := range f.line {
		found := f.parts(r.tenant)
		if r != f.line[0] {
			found = append(f.startOfChain(r.tenant), found...)
		}
		for _, p := range found {
			if p == last || !onlyLast && (r != f.line[0] || !repeats(p, found, r.tenant)) {
				parts = append(parts, laterPart{p, r, false})
			}
		}
		for _, p := range r.waiting {
			if !onlyLast {
				parts = append(parts, laterPart{p, r, true})
			}
		}
	}
	return parts
}

// repeats reports whether p is a full part whose new redactions and erasures are all in incremental parts: one of parts leads
// to it on the same history, and its chain goes on past its last read.
func repeats(p *archive.Part, parts []*archive.Part, t *archive.Tenant) bool {
	leads := func(o *archive.Part) bool { return o.To == p.To && o.From > max(p.Since, p.PrimarySince) }
	return p.From == 0 && slices.ContainsFunc(parts, leads) && followed(p, t)
}

// followed reports whether the chain of a full part has a run from after the part's last read, on the same branch.
func followed(full *archive.Part, t *archive.Tenant) bool {
	return slices.ContainsFunc(t.Chains, func(c archive.Chain) bool {
		i := slices.IndexFunc(c, func(p *archive.Part) bool { return p.To > full.ReadUntil() })
		return c[0] == full && i >= 0 && c[i].PrimarySince == full.PrimarySince
	})
}

// startOfChain returns a successor's parts up to the moment, of the chain that leads past it. They have the redactions
// from the time when the successor was still a copy beside the tenant, which no later part repeats.
func (f *future) startOfChain(t *archive.Tenant) []*archive.Part {
	for _, chain := range slices.Backward(t.Chains) {
		if chain.First() <= f.at && f.at < chain.Last() {
			return slices.DeleteFunc(slices.Clone(chain), func(p *archive.Part) bool { return p.To > f.at })
		}
	}
	return nil
}

// search fills in st.redacted and st.erased from the parts. A successor that was restored or cloned has the same records,
// with their numbers and times. conversations is true if the state may have members or senders. own is the record in last.
func (f *future) search(ctx context.Context, parts []laterPart, last *archive.Part, own *internalpb.TenantRecord, st *state, conversations bool) error {
	f.doubts = doubts{map[uint64]uint64{}, map[string]bool{}}
	st.redacted, st.erased, st.doubts = redactions{}, erasures{}, f.doubts
	for _, p := range parts {
		after := st.at // the state has the tenant's own earlier erasures
		if p.reader != f.line[0] {
			after = 0
		}
		d, err := p.reader.describe(ctx, p.Part)
		apart := err == nil && promotedApart(last, p.Part, own, d.Record)
		if err == nil {
			records := f.translated(p.reader.pages(ctx, p.Part, frame.Records), own, d.Record, apart)
			records = appendedUntil(records, servedApart(last, p.Part, own, d.Record))
			err = st.redacted.collect(records, st.at, tenant.SameSource(d.Record, p.reader.source.then.Record))
		}
		if err == nil {
			err = st.erased.collect(f.translated(p.reader.pages(ctx, p.Part, frame.Members), own, d.Record, apart), after)
		}
		if err != nil && p.Part != last {
			err = f.wrap(p.reader, err)
		}
		if err != nil {
			return err
		}
	}
	if s := f.line[0].source; conversations && f.forked {
		s.warnf("some backups of tenant %s are from another history, as after a start from disk images. Users who were erased there keep "+
			"what they have written only in this one; erase them again, unless they have signed up again", s.Origin.Tenant)
	}
	if !conversations || len(st.redacted) == 0 || !haveGap(parts) {
		return nil
	}
	backdated, err := st.inferErasures()
	if err == nil && backdated && f.strict && tenant.ErasOf(own).BranchedBefore(st.at) { // see warnOfSparedUsers
		return &MissingErasuresError{"a user was erased in a gap of the later backups, which do not show whether that user's data " +
			"since the tenant's promotion or recovery was erased too"}
	}
	return err
}

// translated limits the rows of a later run, whose tenant had the record other, to what they prove about the restored tenant.
func (f *future) translated(later pages, restored, other *internalpb.TenantRecord, apart bool) pages {
	own, theirs := tenant.ErasOf(restored), tenant.ErasOf(other)
	return func() ([]*vipkvpb.Change, error) {
		rows, err := later()
		own.Backdate(rows, theirs, f.line[0].source.newest.Record.GetSuccessions()) // the run may precede the swap
		rows = own.Translate(rows, theirs)
		tenant.Redate(rows, func(ts uint64) uint64 {
			shared := own.SharedUntil(ts, theirs)
			f.forked = f.forked || shared < ts && shared <= uint64(f.at)
			return shared
		})
		f.doubts.collect(rows, restored, other, uint64(f.at), apart)
		return rows, err
	}
}

// warnOfSparedUsers says what tenant.Eras.Backdate may leave of a user whose erasure only records show.
func (s *Source) warnOfSparedUsers(later []laterPart, own *internalpb.TenantRecord) {
	if haveGap(later) && tenant.ErasOf(own).BranchedBefore(s.Origin.At) {
		s.warnf("the later backups of tenant %s have a gap. Users who were erased in it may keep what they have written since "+
			"the tenant's promotion or recovery; erase them again, unless they have signed up again", s.Origin.Tenant)
	}
}

// haveGap reports whether one of the parts begins a chain, and no other has the changes up to it.
func haveGap(parts []laterPart) bool {
	return slices.ContainsFunc(parts, func(full laterPart) bool {
		return full.From == 0 && !slices.ContainsFunc(parts, func(p laterPart) bool {
			return p.reader == full.reader && p.To == full.To && p.From != 0 && !p.waiting
		})
	})
}
