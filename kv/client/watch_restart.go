package client

import (
	"context"
	"time"
)

const (
	// The pause before a long-running reader starts again doubles from restartPauseMin to restartPauseMax.
	restartPauseMin, restartPauseMax = 100 * time.Millisecond, 2 * time.Second
	// replacingPause is added while the reader's tenant is being replaced.
	replacingPause = 500 * time.Millisecond
	// askedPauseMax bounds the pause that a node asks for. A quota's debt may take minutes to pay, but the quota may be raised.
	askedPauseMax = 5 * time.Second
	// stallReportGap is the least time between two calls of Options.OnStall.
	stallReportGap = 10 * time.Second
)

// pauseIfTransient waits and returns true if a long-running reader should try again after err. restarts belongs to the reader.
// wasRunning is false if err has kept it from starting.
func (c *Client) pauseIfTransient(ctx context.Context, err error, restarts *backoff, wasRunning bool) bool {
	if !isTransient(err) || ctx.Err() != nil {
		return false
	}
	half := restarts.next(c.opts.World.Now(), restartPauseMin, restartPauseMax) / 2
	pause := max(min(classify(err).wait, askedPauseMax), half) + time.Duration(c.opts.World.Draw(int64(half)))
	if isReplacing(err) {
		pause += replacingPause
	} else if !wasRunning && c.opts.OnStall != nil && c.pool.stallReportDue() {
		c.opts.OnStall(err)
	}
	return c.opts.World.Wait.Sleep(ctx, pause) == nil
}

// stallReportDue returns true at most once in each stallReportGap.
func (p *pool) stallReportDue() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.world.Now()
	if now.Before(p.mu.nextStallReport) {
		return false
	}
	p.mu.nextStallReport = now.Add(stallReportGap)
	return true
}
