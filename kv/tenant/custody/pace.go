package custody

import (
	"cmp"
	"context"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/spans"
)

// Resealed values reach a standby through the same journal as the tenant's own writes. If the tenant has a bound on its lag, a
// rotation that is faster than the link would stop these. So each turn reseals only what the standby takes in a part of that
// bound, and then waits for the standby.

const (
	// stepBytes is about the most that one ResealRequest writes.
	stepBytes = 256 << 10
	// A turn's values should reach the standby in the bound divided by lagParts, and within catchUpMax. The primary's nodes learn
	// of the standby's position late, so they may see the lag of two turns together.
	lagParts   = 3
	catchUpMax = 3 * time.Second
)

// pace is what a Keeper has learned about the link of one tenant's standby.
type pace struct {
	bytes    float64 // that a turn may reseal
	left     float64 // of bytes; during a turn, guarded by turn.mu
	caughtUp bool    // the standby has all resealed values
}

// resealAtPace is like resealForATurn, and keeps to the tenant's pace if it has one.
func (k *rotator) resealAtPace(ctx context.Context, rot *tenant.Rotation, ranges spans.Ranges) error {
	maxLag := k.cfg.MaxLag(rot.Tenant)
	if maxLag <= 0 {
		k.pace = nil
		return k.resealForATurn(ctx, rot, ranges)
	}
	k.pace = cmp.Or(k.pace, &pace{bytes: stepBytes})
	p := k.pace
	if !p.caughtUp {
		if err := k.awaitStandby(ctx, rot.Tenant); err != nil {
			return err
		}
	}
	p.left = p.bytes
	err := k.resealForATurn(ctx, rot, ranges)
	if p.caughtUp = p.left == p.bytes; p.caughtUp {
		return err
	}
	began := time.Now()
	behind := k.awaitStandby(ctx, rot.Tenant)
	if p.caughtUp = behind == nil; p.caughtUp {
		// The wait also has the fixed delays of the link, so this estimate of what fits is never too high.
		growth := min(maxLag/lagParts, catchUpMax).Seconds() / max(time.Since(began), time.Millisecond).Seconds()
		p.bytes = max((p.bytes-p.left)*min(growth, 2), stepBytes)
	} else {
		p.bytes = stepBytes
	}
	return cmp.Or(err, behind)
}

// isSpent reports whether the turn has resealed all that it may. A nil pace has no limit.
func (p *pace) isSpent() bool { return p != nil && p.left <= 0 }

// write reseals the values that a read has found, unless the turn's pace forbids it. After an error, the whole step counts.
func (t *turn) write(ctx context.Context, i int, from, last []byte) error {
	if !t.charge(stepBytes) {
		return nil
	}
	done, err := t.send(ctx, i, from, last)
	if err == nil && t.pace != nil {
		t.mu.Lock()
		t.pace.left += stepBytes - float64(done.Bytes)
		t.mu.Unlock()
	}
	return err
}

// charge takes bytes from the turn's pace, and reports whether it had any.
func (t *turn) charge(bytes float64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pace.isSpent() {
		return false
	}
	if t.pace != nil {
		t.pace.left -= bytes
	}
	return true
}
