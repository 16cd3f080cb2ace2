package archive

import (
	"context"
	"errors"
	"math/big"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// neededToPrune returns the runs whose manifests Prune reads (I7): those up to the end of the chains that begin before the
// window, and the later ones that no tenant needs. Each other run has a part that is needed, so Prune leaves it alone.
func (c *Catalog) neededToPrune(cutoff proto.Timestamp) (needed []Window) {
	until, kept := cutoff, new(big.Int)
	for _, s := range c.Tenants {
		if s.Forgotten {
			continue
		}
		if c.hasOrphanFrom(s, c.Runs[len(c.Runs)-1].To) { // only the manifests can prove that it continues no old chain
			return []Window{{0, forever}}
		}
		kept.Or(kept, &s.present)
		for _, w := range s.spans {
			if w.First <= cutoff {
				until = max(until, w.Last)
			}
		}
	}
	for i, r := range c.Runs {
		if kept.Bit(i) == 0 {
			needed = append(needed, Window{r.To, r.To})
		}
	}
	return append(needed, Window{0, until})
}

// updateIndex replaces the segments that have lost runs. If there is no room or permission, a later Prune does so.
func (p *pruning) updateIndex(ctx context.Context) error {
	if p.DryRun {
		return nil
	}
	_, err := p.archive.Index(ctx, IndexOptions{Now: p.Now})
	if errors.Is(err, store.ErrFull) || errors.Is(err, store.ErrRefused) || denied(err) {
		return nil
	}
	return err
}
