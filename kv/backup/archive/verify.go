package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Verifier checks the parts of an archive. It reads each part at most once.
type Verifier struct {
	Archive *Archive
	// Keys, if not nil, unwraps the tenants' keys. The verifier then also opens each frame.
	Keys encryption.KeyService
	// Progress, if not nil, is called with the size of each frame that was read.
	Progress func(bytes int64)

	checked map[*Part]error
}

// Parts returns the parts of the tenant's chains, each once.
func (t *Tenant) Parts() (parts []*Part) {
	seen := map[*Part]bool{}
	for _, p := range slices.Concat(t.Chains...) {
		if !seen[p] {
			seen[p], parts = true, append(parts, p)
		}
	}
	return parts
}

// Tenant returns the problems of a tenant's backups. err is a failure to reach the store.
func (v *Verifier) Tenant(ctx context.Context, t *Tenant) (problems []error, err error) {
	if t.Forgotten {
		return nil, nil
	}
	for _, p := range t.Orphans {
		if !slices.ContainsFunc(t.Orphans, func(o *Part) bool { return o.To == p.From }) {
			problems = append(problems, fmt.Errorf("the run %s continues a run whose object %s is missing or damaged",
				p.Run.ID(), manifestName(runID(p.From))))
		}
	}
	found, err := v.check(ctx, t.Domain, t.Parts())
	return append(problems, found...), err
}

// check returns the problems of some parts of one tenant, and of its keys.
func (v *Verifier) check(ctx context.Context, domain uint64, parts []*Part) (problems []error, err error) {
	keys, err := v.Archive.Keys(ctx, domain)
	if unusable(err) {
		return []error{err}, nil
	} else if err != nil {
		return nil, err
	}
	deks := map[uint32]bool{}
	for _, dek := range keys.Deks {
		deks[dek.Id] = true
	}
	var unlocked *Unlocked
	if v.Keys != nil {
		if unlocked, err = Unlock(ctx, v.Keys, keys); err != nil {
			return []error{fmt.Errorf("the keyfile or key service does not open its keys: %w", err)}, ctx.Err()
		}
		defer unlocked.Close()
	}
	if v.checked == nil {
		v.checked = map[*Part]error{}
	}
	for _, p := range parts {
		problem, known := v.checked[p]
		if !known {
			if problem = v.part(ctx, p, deks, unlocked); problem != nil && !unusable(problem) && !errors.Is(problem, ErrLocked) {
				return nil, problem
			}
			v.checked[p] = problem
		}
		if problem != nil && !slices.Contains(problems, problem) { // a locked key is named once
			problems = append(problems, problem)
		}
	}
	return problems, nil
}

// part reads the frames of a part, and opens them unless keys is nil.
func (v *Verifier) part(ctx context.Context, p *Part, deks map[uint32]bool, keys *Unlocked) error {
	counts := make([]uint32, frame.Records)
	var locked error // the sums of the remaining frames are still checked
	for _, section := range []vipkvpb.BackupSection{frame.Keys, frame.Heads, frame.Records, frame.Description} {
		for i, ref := range p.Section(section) {
			sealed, err := v.Archive.Frame(ctx, p, ref)
			if err != nil {
				return err
			}
			if dek := encryption.DEKOf(sealed); !deks[dek] {
				return v.Archive.wrap(keysName(p.Domain), fmt.Errorf("%w: it lacks data key %d", ErrDamaged, dek))
			}
			if keys != nil && locked == nil {
				var d *encryption.Domain
				if d, locked = keys.For(sealed); locked == nil {
					err = openFrame(d, frame.Position{From: p.From, To: p.To, Section: section, Index: uint32(i)}, sealed, counts)
				}
			}
			if err != nil {
				return v.Archive.wrap(objectName(p.Run.ID(), ref.Object), fmt.Errorf("%w: %w", ErrDamaged, err))
			}
			if v.Progress != nil {
				v.Progress(ref.Length)
			}
		}
	}
	return locked
}

// openFrame opens a frame, and counts it. It compares the description with the counts.
func openFrame(d *encryption.Domain, at frame.Position, sealed []byte, counts []uint32) error {
	if at.Section != frame.Description {
		counts[at.Section-frame.Keys]++
		_, err := frame.OpenRows(d, at, sealed)
		return err
	}
	description, err := frame.OpenDescription(d, at.From, at.To, sealed)
	if err == nil && !slices.Equal(description.Frames, counts) {
		return fmt.Errorf("the manifest lists %v frames, but %v were written", counts, description.Frames)
	}
	return err
}
