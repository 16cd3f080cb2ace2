package custody

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// turnTime is how long a tenant is resealed before its progress is saved.
	turnTime = 2 * time.Second
	// spansMax bounds the pending spans, and with them the size of a rotation's record.
	spansMax = 64
)

// turn is the part of a pass between two saves. It has a goroutine for each node that leads a pending range.
type turn struct {
	*Keeper
	ends time.Time
	// mayWrite is false while the stored record lets this pass count as the proof that no old value is left. A crash could
	// otherwise hide a write that some replica lacks.
	mayWrite bool
	pace     *pace // nil unless the tenant has a bound on its lag

	mu     sync.Mutex
	rot    *tenant.Rotation
	pieces []*internalpb.RowSpan // the pending spans, cut at the ranges' borders; nil: covered
	room   int                   // how many more spans the record may get
}

// resealForATurn advances the pass in rot, which has begun. Also after an error, rot has only progress that was made.
func (k *rotator) resealForATurn(ctx context.Context, rot *tenant.Rotation, ranges spans.Ranges) error {
	if !k.cfg.ClusterVersion.Open(version.Resumption) { // the record can hold only one position
		ranges = ranges[:1]
	}
	pending := spans.Decode(rot.Next, rot.Pending)
	t := &turn{Keeper: k.Keeper, rot: rot, ends: time.Now().Add(turnTime), room: spansMax - len(pending), pace: k.pace,
		mayWrite: rot.Progress.Phase == resealing || rot.PassResealed}
	byLeader := t.cut(pending, ranges)
	errs := make([]error, len(byLeader))
	var workers sync.WaitGroup
	for i, leader := range slices.Sorted(maps.Keys(byLeader)) {
		workers.Go(func() { errs[i] = t.work(ctx, leader, byLeader[leader]) })
	}
	workers.Wait()
	rot.Next, rot.Pending = t.join().Encode()
	return cmp.Or(errs...)
}

// cut fills t.pieces, and returns their indexes by leader.
func (t *turn) cut(pending spans.Pending, ranges spans.Ranges) map[proto.StoreID][]int {
	byLeader := map[proto.StoreID][]int{}
	for _, rest := range pending {
		for rest != nil {
			for len(ranges) > 1 && keys.Compare(keys.Data(ranges[1].Start), rest.From) <= 0 {
				ranges = ranges[1:]
			}
			var border []byte
			if len(ranges) > 1 {
				border = keys.Data(ranges[1].Start)
			}
			piece, leader := rest, ranges[0].Leader
			if rest = spans.Rest(piece, border); rest != nil {
				piece = &internalpb.RowSpan{From: piece.From, Until: border}
			}
			byLeader[leader], t.pieces = append(byLeader[leader], len(t.pieces)), append(t.pieces, piece)
		}
	}
	return byLeader
}

// join is the inverse of cut.
func (t *turn) join() (pending spans.Pending) {
	for i, piece := range t.pieces {
		if last := len(pending) - 1; piece != nil && t.continuesSpan(i) {
			pending[last] = &internalpb.RowSpan{From: pending[last].From, Until: piece.Until}
		} else if piece != nil {
			pending = append(pending, piece)
		}
	}
	return pending
}

func (t *turn) continuesSpan(i int) bool {
	return i > 0 && bytes.Equal(t.pieces[i-1].GetUntil(), t.pieces[i].From)
}

// work reseals a leader's pieces until the turn ends. A piece that fails holds up no other.
func (t *turn) work(ctx context.Context, leader proto.StoreID, pieces []int) (failed error) {
	for _, i := range pieces {
		for from := t.claim(i); from != nil; from = t.claim(i) {
			if err := t.paced(ctx, leader, func() error { return t.step(ctx, i, from) }); err != nil {
				failed = cmp.Or(failed, err)
				break
			}
		}
	}
	return failed
}

// claim returns the key of a piece's next step, or nil if this turn takes none.
func (t *turn) claim(i int) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pieces[i] == nil || time.Now().After(t.ends) || t.pace.isSpent() || t.rot.PassResealed && !t.mayWrite {
		return nil
	}
	if t.continuesSpan(i) { // the step divides that span
		if t.room--; t.room < 0 {
			return nil
		}
	}
	return t.pieces[i].From
}

// paced runs one step at a time on a node, whichever tenants are being rotated, so that the node's gate sets the pace of all.
func (k *Keeper) paced(ctx context.Context, leader proto.StoreID, step func() error) error {
	stored, _ := k.busy.LoadOrStore(leader, make(chan struct{}, 1))
	busy := stored.(chan struct{})
	select {
	case busy <- struct{}{}:
		defer func() { <-busy }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return step()
}

// step finds the next old values of a piece, and reseals them. After a merge it may pass the piece's end, which is harmless.
func (t *turn) step(ctx context.Context, i int, from []byte) error {
	found, err := t.send(ctx, i, from, nil)
	if err == nil && len(found.Last) > 0 && t.mayWrite {
		err = t.write(ctx, i, found.Next, found.Last)
	}
	return err
}

// send executes a ResealRequest, and records what it has covered of a piece.
func (t *turn) send(ctx context.Context, i int, from, last []byte) (*internalpb.ResealResponse, error) {
	progress := t.rot.Progress
	req := &internalpb.ResealRequest{Dek: progress.DataKey, From: from, Last: last}
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t.rot.Tenant, Message: req, NoWait: true})
	if err != nil {
		return nil, err
	}
	resp, err := t.cfg.Send(ctx, cmd)
	if err != nil {
		return nil, fmt.Errorf("reseal: %w", err)
	}
	done := mvcc.AnswerOf[*internalpb.ResealResponse](resp)
	if done == nil {
		return nil, errors.New("a transaction that was written under an old key has not ended yet")
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pieces[i] != nil {
		t.pieces[i] = spans.Rest(t.pieces[i], done.Next)
	}
	t.rot.PassResealed = t.rot.PassResealed || len(done.Last) > 0
	progress.PassBytes, progress.Resealed = progress.PassBytes+done.Bytes, progress.Resealed+done.Resealed
	return done, nil
}
