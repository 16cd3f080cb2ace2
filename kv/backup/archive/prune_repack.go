package archive

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// repack stores an edition of a run with only the parts that are needed, and returns the editions that it replaces. If an
// earlier Prune has left such an edition, that is used, so that a locked run is not copied again and again.
func (p *pruning) repack(ctx context.Context, r *Run, editions []folder) (replaced []folder, err error) {
	m, err := p.archive.manifest(ctx, r.folder())
	if err != nil {
		return nil, err
	}
	parts := slices.DeleteFunc(m.Parts, func(part *Part) bool {
		return r.To < p.floors[part.Domain] || !p.attach(new(*part)) && !p.wanted[part.FullID()]
	})
	if last := editions[len(editions)-1]; last != r.folder() {
		if reusable, err := p.hasAll(ctx, last, parts); reusable || err != nil {
			return editions[:len(editions)-1], err
		}
	}
	// The time makes the folder's name differ from that of any other Prune.
	w := &Writer{archive: p.archive, run: Run{Cluster: r.Cluster, To: r.To,
		Edition: max(uint64(max(p.Now.UnixNano(), 0)), editions[len(editions)-1].edition+1)}}
	var size int64
	for _, part := range parts {
		size += part.Bytes()
	}
	if !p.DryRun {
		if committing, err := w.copy(ctx, parts, r); err != nil {
			if !committing {
				w.Abort(ctx)
			}
			return nil, err
		}
	}
	p.result.Bytes -= size
	return editions, nil
}

// hasAll reports whether an edition is complete, and has the given parts of its run.
func (p *pruning) hasAll(ctx context.Context, f folder, parts []*Part) (bool, error) {
	m, err := p.archive.manifest(ctx, f)
	if unusable(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	type identity struct {
		domain uint64
		from   proto.Timestamp
		bytes  int64
	}
	has := map[identity]bool{}
	for _, part := range m.Parts {
		has[identity{part.Domain, part.From, part.Bytes()}] = true
	}
	lacks := func(part *Part) bool { return !has[identity{part.Domain, part.From, part.Bytes()}] }
	return p.listing.complete(m.Run) && !slices.ContainsFunc(parts, lacks), nil
}

// copy stores parts of a run as the writer's run. Its results are those of Commit.
func (w *Writer) copy(ctx context.Context, parts []*Part, of *Run) (committing bool, err error) {
	if err := w.copyClusterRecords(ctx, of); err != nil {
		return false, err
	}
	for _, p := range parts {
		refs := p.Frames
		p.Frames = nil
		for _, ref := range refs {
			sealed, err := w.archive.Frame(ctx, p, ref)
			if err == nil {
				err = w.Add(ctx, p, &vipkvpb.BackupFrame{Section: ref.Section, Sealed: sealed})
			}
			if err != nil {
				return false, err
			}
		}
	}
	_, committing, err = w.Commit(ctx, parts, of.Only, of.Omitted)
	return committing, err
}
