package client

import (
	"context"
	"time"
)

const (
	// The pause before a long-running reader starts again doubles from restartPauseMin to restartPauseMax.
	restartPauseMin, restartPauseMax = 100 * time.Millisecond, 2 * time.Second
	// advisedPauseMax bounds a pause that a node asks for, or the reader would sleep through a raised quota. No overload asks for more.
	advisedPauseMax = 5 * time.Second
	// replacingPause is added while the reader's tenant is being replaced.
	replacingPause = 500 * time.Millisecond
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
	pause := max(min(classify(err).wait, advisedPauseMax), half) + time.Duration(c.opts.World.Draw(int64(half)))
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
