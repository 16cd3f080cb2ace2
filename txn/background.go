package txn

import (
	"context"
	"sync/atomic"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Key rotations, deletions and backups are driven from one node, but load the leaders of the tenant's ranges. Only a leader's own gate knows
// whether its clients suffer. If the commands passed it as the tenant's, they would make a quiet tenant loud. So the leader runs
// them at once, and holds each answer back until the gate has granted that much background work. A job waits for the answer before it
// sends its next command.

// Background work is measured in bytes read.
const (
	backgroundStepBytes = 256 << 10 // for one call of Scheduler.Yield
	backgroundBytesMin  = 8 << 10   // for any command
	resealedValueBytes  = 1 << 10   // for decrypting, encrypting and replicating a value
	// backgroundStepsMax bounds the steps for one command, whose wait must fit into one attempt of the router.
	backgroundStepsMax = 4
	// With less than backgroundLeftMin until the deadline, an answer is not held back any longer, or the work could be lost.
	backgroundLeftMin = 400 * time.Millisecond
)

// isBackground reports whether the command is a step of a key rotation, a tenant's deletion or a backup.
func (c *command) isBackground() bool {
	switch r := c.Message.(type) {
	case *internalpb.ResealRequest, *internalpb.EraseTenantRequest:
		return true
	case *internalpb.RoundRequest:
		// A replacement or a switch searches for erasures with such rounds too, but without bodies. The tenant may be
		// suspended until that ends, so those rounds stay its own.
		return r.Backup != 0 && !r.KeysOnly
	}
	return false
}

// backgroundBytes returns the work that a background command has done.
func (c *command) backgroundBytes(resp *mvcc.Response) uint64 {
	switch answer := resp.Message.(type) {
	case *internalpb.ResealResponse:
		return answer.Bytes + answer.Resealed*resealedValueBytes
	case *internalpb.EraseResponse:
		return answer.Bytes
	case *internalpb.RoundResponse:
		if len(answer.ResumeKey) > 0 && !answer.RangeEnded { // it may have passed many unchanged keys
			return uint64(max(c.answerBytes(resp), backgroundStepBytes))
		}
	}
	return uint64(c.answerBytes(resp))
}

// backgroundMeter adds up the work of a store's background commands, so that many small ones make a step.
type backgroundMeter struct{ bytes atomic.Uint64 }

// pay adds the work of one command, and calls yield for each step that it completes. The caller must hold no latch.
func (m *backgroundMeter) pay(ctx context.Context, clock wait.Scheduler, bytes uint64, yield func(context.Context) error) {
	bytes = min(max(bytes, backgroundBytesMin), backgroundStepsMax*backgroundStepBytes)
	total := m.bytes.Add(bytes)
	for range total/backgroundStepBytes - (total-bytes)/backgroundStepBytes {
		if left, limited := wait.Left(ctx, clock); limited && left < backgroundLeftMin || yield(ctx) != nil {
			return
		}
	}
}
