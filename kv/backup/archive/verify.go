package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
)

// Verifier checks the parts of an archive. Its functions may be called concurrently.
type Verifier struct {
	Archive *Archive
	// Keys, if not nil, unwraps the tenants' keys. The verifier then also opens each frame.
	Keys encryption.KeyService
	// TryRestore, if not nil, is called for each chain of a tenant without damage. It returns why a restore from the
	// chain would fail, and what it would warn of or need the operator's consent for.
	TryRestore func(ctx context.Context, t *Tenant, chain Chain) (warnings []string, problem error)
	// Warnings gets those of TryRestore, each once.
	Warnings []string
	// Progress, if not nil, is called with the size of each frame that was read.
	Progress func(bytes int64)
}

// Tenants returns the damage of a catalog, and the problems of some of its tenants and of their successors, whose runs a
// restore reads too. err is a failure to reach the store.
func (v *Verifier) Tenants(ctx context.Context, c *Catalog, tenants []*Summary) (problems []error, err error) {
	if problems, err = c.checkClusterRecords(ctx); err != nil {
		return nil, err
	}
	tenants, needed := c.withSuccessors(tenants), c.neededWaiting(nil)
	found := make([][]error, len(tenants))
	g, ctx := errgroup.WithContext(ctx)
	if g.SetLimit(requestsMax); v.TryRestore != nil {
		g.SetLimit(1) // a restore holds a frame of each run
	}
	for i, s := range tenants {
		g.Go(func() (err error) {
			found[i], err = v.tenant(ctx, c, s, needed)
			for j, problem := range found[i] {
				found[i][j] = fmt.Errorf("tenant %q: %w", s.Name, problem)
			}
			return err
		})
	}
	err = g.Wait()
	return slices.Concat(c.Damaged, slices.Concat(found...), problems), err
}

// withSuccessors returns the tenants, and then those of their successors that are not among them.
func (c *Catalog) withSuccessors(tenants []*Summary) []*Summary {
	all, seen := slices.Clone(tenants), map[*Summary]bool{}
	for _, s := range tenants {
		all = append(all, c.Successors(s, 0)...)
	}
	return slices.DeleteFunc(all, func(s *Summary) bool {
		repeated := seen[s]
		seen[s] = true
		return repeated
	})
}

// tenant returns the problems of one tenant. needed is the result of neededWaiting.
func (v *Verifier) tenant(ctx context.Context, c *Catalog, s *Summary, needed map[FullID]bool) (problems []error, err error) {
	if s.Forgotten {
		return nil, nil
	}
	t, err := c.Load(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, p := range t.Orphans {
		if !c.isArchived(p.From) && !slices.ContainsFunc(t.Orphans, func(o *Part) bool { return o.To == p.From }) {
			problems = append(problems, fmt.Errorf("the run %s continues a run whose object %s is missing or damaged",
				p.Run.ID(), folder{to: p.From}.manifest()))
		}
	}
	waiting, err := t.Waiting(ctx, 0)
	if err != nil {
		return nil, err
	}
	waiting = slices.DeleteFunc(waiting, func(p *Part) bool { return !needed[p.FullID()] })
	found, err := v.checkParts(ctx, t.WithWaitingKeys(), append(t.Parts(), waiting...))
	if problems = append(problems, found...); len(found) > 0 || err != nil || v.TryRestore == nil {
		return problems, err
	}
	for _, chain := range t.Chains {
		warnings, problem := v.TryRestore(ctx, t, chain)
		if problem != nil {
			problems = append(problems, problem)
		}
		for _, w := range warnings {
			v.Warnings = appendNew(v.Warnings, fmt.Sprintf("tenant %q: %s", s.Name, w))
		}
	}
	return problems, ctx.Err()
}

// checkParts returns the problems of some parts of one tenant, and of their keys. It names each problem once.
func (v *Verifier) checkParts(ctx context.Context, s *Summary, parts []*Part) (problems []error, err error) {
	report := func(problem error) error {
		if !unusable(problem) && !errors.Is(problem, ErrLocked) {
			return problem
		}
		if !slices.ContainsFunc(problems, func(p error) bool { return p.Error() == problem.Error() }) {
			problems = append(problems, problem)
		}
		return nil
	}
	deks := map[KeysRef][]uint32{} // nil for an object that cannot be read
	for _, p := range parts {
		for _, ref := range p.keysRefs() {
			if _, read := deks[ref]; read {
				continue
			}
			keys, err := v.Archive.readKeys(ctx, s.Domain, ref)
			if deks[ref] = nil; report(err) != nil {
				return nil, err
			}
			for _, dek := range keys.GetDeks() {
				deks[ref] = append(deks[ref], dek.Id)
			}
		}
	}
	var unlocked *Unlocked
	if v.Keys != nil && len(parts) > 0 {
		keys, err := v.Archive.Keys(ctx, s)
		if err != nil {
			err = report(err)
			return problems, err
		}
		if unlocked, err = keys.Unlock(ctx, v.Keys); err != nil {
			return append(problems, fmt.Errorf("the keyfile or key service does not open its keys: %w", err)), ctx.Err()
		}
		defer unlocked.Close()
	}
	for _, p := range parts {
		if err := report(v.part(ctx, p, deks, unlocked)); err != nil {
			return nil, err
		}
	}
	return problems, nil
}

// part reads the frames of a part, and opens them unless keys is nil.
func (v *Verifier) part(ctx context.Context, p *Part, deks map[KeysRef][]uint32, keys *Unlocked) error {
	refs := p.keysRefs()
	var locked error // the sums of the remaining frames are still checked
	for _, section := range frame.Sections() {
		frames := v.Archive.Frames(p, section)
		for range p.FrameCount(section) {
			sealed, err := frames.Next(ctx)
			if err != nil {
				return err
			}
			dek := encryption.DEKOf(sealed)
			if !slices.ContainsFunc(refs, func(r KeysRef) bool { return deks[r] == nil || slices.Contains(deks[r], dek) }) {
				return v.Archive.wrap(refs[0].name(p.Domain), fmt.Errorf("%w: it lacks data key %d", ErrDamaged, dek))
			}
			if keys != nil && locked == nil {
				at := frame.Position{From: p.From, To: p.To, Section: section, Index: frames.Index()}
				err := keys.Open(sealed, func(d *encryption.Domain) error { return openFrame(d, at, sealed, p) })
				if errors.Is(err, ErrLocked) || unusable(err) {
					locked = err
				} else if err != nil {
					return v.Archive.wrap(frames.object, fmt.Errorf("%w: %w", ErrDamaged, err))
				}
			}
			if v.Progress != nil {
				v.Progress(int64(len(sealed)))
			}
		}
	}
	if p.done != nil { // a restore also requires the pieces without frames
		return cmp.Or(v.Archive.checkPieces(ctx, p.done), locked)
	}
	return locked
}

// openFrame opens a frame. It compares the description with the number of frames in each section.
func openFrame(d *encryption.Domain, at frame.Position, sealed []byte, p *Part) error {
	if at.Section != frame.Description {
		_, err := frame.OpenRows(d, at, sealed)
		return err
	}
	description, err := frame.OpenDescription(d, at.From, at.To, sealed)
	if err != nil {
		return err
	}
	return p.CheckCounts(description.Frames, description.SpanFrames)
}
