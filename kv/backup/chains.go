package backup

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file decides when a tenant begins a chain, and whether the run waits for its full part.

const (
	// With Config.FullBySize, each incremental part counts partCostBytes more than it has, for the requests that it costs a
	// restore. No chain ends below chainBytesMin, which an idle tenant reaches after 256 runs.
	partCostBytes = 256 << 10
	chainBytesMin = 64 << 20

	inlineBytesMax = 16 << 20
	// A tenant with up to 1/smallShare of Config.InlineBytes is never detached, because that would cost more than its data.
	smallShare = 16
	// answerBytesMin is what an answer counts that has searched without finding rows.
	answerBytesMin = 64 << 10
	// holdMin is the shortest hold with which a job can make runs beside a full backup.
	holdMin = time.Minute
)

// InlineBytesAt returns the Config.InlineBytes that a run reads within two seconds at a rate, which may be 0.
func InlineBytesAt(bytesPerSecond int64) int64 {
	if bytesPerSecond == 0 {
		return inlineBytesMax
	}
	return 2 * min(bytesPerSecond, inlineBytesMax/2)
}

// continuable reports whether this cluster can finish the tenant's unfinished part, if it has one.
func (c *tenantCopy) continuable() bool {
	p, t := c.tip.Unfinished, c.tenant
	return p != nil && !c.tip.Abandoned && c.resumption && p.Run.Cluster == c.cluster && p.ID == t.Id &&
		uint64(p.To) >= max(t.HistoryFrom, t.PrimarySince)
}

// endsChain reports whether a new chain begins after an incremental part. One begins after a rotation, so that the newest
// moments need no key that the cluster has retired.
func (c *tenantCopy) endsChain(part *archive.Part) bool {
	switch {
	case c.crossesPromotion() || c.keys.Damage != nil:
		return true
	case c.tip.Unfinished != nil:
		return !c.continuable()
	}
	return c.mode == beginChains || part.OldestKey > max(c.tip.OldestKey, 1) || c.mode == byLimits && c.atLimit(part)
}

func (c *tenantCopy) atLimit(part *archive.Part) bool {
	age, bytes := time.Duration(c.result.To.Physical()-c.tip.First.Physical())*time.Millisecond, c.tip.Bytes+part.Bytes()
	return c.tip.Incrementals >= c.cfg.FullAfter ||
		c.cfg.FullAfterAge > 0 && age >= c.cfg.FullAfterAge ||
		c.cfg.FullAfterBytes > 0 && bytes >= c.cfg.FullAfterBytes ||
		c.cfg.FullBySize && bytes+int64(c.tip.Incrementals+1)*partCostBytes >= max(c.tip.FullBytes/2, chainBytesMin)
}

// beginChain returns the tenant's full part. A large one is detached, and has only its keys yet.
func (c *tenantCopy) beginChain(ctx context.Context) (*archive.Part, error) {
	if c.cfg.InlineBytes == 0 || !c.resumption || c.cfg.Hold < holdMin {
		return c.copyPart(ctx, 0)
	}
	part := c.newPart(0)
	answers, err := c.readIfSmall(ctx)
	if err != nil {
		return nil, err
	}
	for _, resp := range answers {
		if err := c.storeAnswer(ctx, part, resp); err != nil {
			return nil, err
		}
	}
	if part.Detached = answers == nil; !part.Detached {
		return part, nil
	}
	resp, err := c.read(ctx, &vipkvpb.ReadBackupRequest{Tenant: part.ID, To: uint64(c.result.To), Section: frame.Description, KnowsMembers: true})
	if err != nil {
		return nil, err
	}
	return part, storeKeys(ctx, c.keys, part, resp)
}

// readIfSmall returns all answers of the tenant's full part, or nil if they exceed what is left of Config.InlineBytes.
func (c *tenantCopy) readIfSmall(ctx context.Context) (answers []*vipkvpb.ReadBackupResponse, err error) {
	free := c.cfg.InlineBytes / smallShare
	if expected := max(c.tip.FullBytes, int64(c.sizeOf(ctx, c.tenant.Id))); expected > max(c.inlineLeft.Load(), 0)+free {
		return nil, nil
	}
	for req := (&vipkvpb.ReadBackupRequest{Tenant: c.tenant.Id, To: uint64(c.result.To)}); ; {
		resp, err := c.read(ctx, req)
		if err != nil {
			return nil, err
		}
		cost := int64(resp.RowBytes)
		if req.Cursor = resp.Cursor; len(req.Cursor) > 0 {
			cost = max(cost, answerBytesMin)
		}
		if cost > free && c.inlineLeft.Add(free-cost) < 0 {
			return nil, nil
		}
		if answers, free = append(answers, resp), max(free-cost, 0); len(req.Cursor) == 0 {
			return answers, nil
		}
	}
}
