package verify

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/replica"
)

const (
	pinsMax        = 32               // views that wait for their Digest, or are being hashed
	pinLifetime    = 15 * time.Second // of a view for which no Digest comes
	checkpointWait = 10 * time.Second // for a replica that lags
	paceBytes      = 256 << 10        // hashed between two pauses
)

var errYielded = errors.New("the replica lacks the keys of a split that it has missed")

// pin is the view of one replica for one check.
type pin struct {
	replica      *internalpb.ReplicaRef
	created      time.Time
	checkpointed chan struct{} // closed when view is that of the checkpoint
	view         storage.View  // guarded by pins.mu while the pin is in pins.byCheck
}

// pins holds the views of the checks in progress.
type pins struct {
	inUse   sync.WaitGroup // counts the open views
	stopped chan struct{}  // closed by stop

	mu      sync.Mutex
	byCheck map[uint64]*pin // nil after stop
	open    int             // as inUse
}

func (p *pins) add(check uint64, ref *internalpb.ReplicaRef, newView func() storage.View) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.byCheck == nil:
		return raftstore.ErrStopped
	case p.byCheck[check] != nil:
		return rpcerr.Invalid("check", "is in use")
	case p.open >= pinsMax:
		return rpcerr.Throttled("the store is busy with other comparisons", time.Second)
	}
	p.open++
	p.inUse.Add(1)
	p.byCheck[check] = &pin{replica: ref, created: time.Now(), checkpointed: make(chan struct{}), view: newView()}
	return nil
}

func (p *pins) find(check uint64) *pin {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byCheck[check]
}

// take removes a pin, and returns it or nil. The caller must free it.
func (p *pins) take(check uint64) *pin {
	p.mu.Lock()
	defer p.mu.Unlock()
	found := p.byCheck[check]
	delete(p.byCheck, check)
	return found
}

func (p *pins) free(taken *pin) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.freeLocked(taken)
}

func (p *pins) freeLocked(taken *pin) {
	_ = taken.view.Close() // each read has returned its own error
	p.open--
	p.inUse.Done()
}

// expire frees the pins that no Digest has asked for.
func (p *pins) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for check, old := range p.byCheck {
		if time.Since(old.created) > pinLifetime {
			delete(p.byCheck, check)
			p.freeLocked(old)
		}
	}
}

// stop frees all pins, refuses new ones, and makes the digests in progress fail.
func (p *pins) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byCheck == nil {
		return
	}
	for _, old := range p.byCheck {
		p.freeLocked(old)
	}
	p.byCheck = nil
	close(p.stopped)
}

// reachCheckpoint replaces the view of a check. A checkpoint that nobody waits for, as in the replay of a log, costs
// nothing.
func (v *Verifier) reachCheckpoint(c replica.Checkpoint) {
	v.pins.mu.Lock()
	defer v.pins.mu.Unlock()
	p := v.pins.byCheck[c.ID]
	if p == nil || p.replica.RangeId != uint64(c.Range) {
		return
	}
	select {
	case <-p.checkpointed:
	default:
		_ = p.view.Close() // each read has returned its own error
		p.view = v.cfg.Store.NewView()
		close(p.checkpointed)
	}
}

// Pin implements internalpb.VerifierServer.
func (v *Verifier) Pin(_ context.Context, req *internalpb.PinRequest) (*internalpb.PinResponse, error) {
	var state *internalpb.RangeState
	var stateErr error
	err := v.pins.add(req.Check, req.Replica, func() storage.View {
		view := v.cfg.Store.NewView()
		state, stateErr = comparableState(view, req.Replica)
		return view
	})
	if err != nil {
		return nil, rpcerr.Encode(err)
	}
	if stateErr != nil || state.Quarantined {
		if p := v.pins.take(req.Check); p != nil {
			v.pins.free(p)
		}
	}
	if stateErr != nil {
		return nil, plain(stateErr)
	}
	return &internalpb.PinResponse{Index: state.AppliedIndex, Quarantined: state.Quarantined, Ingesting: replica.IsIngesting(state)}, nil
}

// comparableState reads the state of a replica that holds all keys of its range (I2).
func comparableState(view storage.Reader, ref *internalpb.ReplicaRef) (*internalpb.RangeState, error) {
	state, err := replica.ReadState(view, proto.RangeID(ref.GetRangeId()))
	switch {
	case errors.Is(err, storage.ErrNotFound), err == nil && state.ReplicaId != ref.ReplicaId:
		return nil, errors.New("the store does not have the replica's data")
	case err != nil:
		return nil, err
	case replica.Replicated(state) == nil:
		return nil, errYielded
	}
	return state, nil
}

// Digest implements internalpb.VerifierServer.
func (v *Verifier) Digest(ctx context.Context, req *internalpb.DigestRequest) (*internalpb.DigestResponse, error) {
	var waitErr error
	if p := v.pins.find(req.Check); p != nil && req.AtCheckpoint {
		limited, cancel := context.WithTimeout(ctx, checkpointWait)
		waitErr = v.clock.Await(limited, p.checkpointed)
		cancel()
	}
	p := v.pins.take(req.Check)
	if p == nil {
		return nil, plain(errors.New("the store has given up its view of the replica"))
	}
	defer v.pins.free(p)
	if waitErr != nil {
		return nil, plain(errors.New("the replica lags behind its leader"))
	}
	resp, err := digest(p.view, p.replica, func(bytes int) error {
		v.metrics.bytes.Add(float64(bytes))
		var pause time.Duration
		if !p.replica.ForLoad {
			pause = v.pace.Charge(uint64(bytes))
		}
		timer := time.NewTimer(pause)
		defer timer.Stop()
		if bytes >= paceBytes { // the timer runs meanwhile, so the slower of the rate and the gate decides
			if err := v.cfg.Yield(ctx); err != nil {
				return err
			}
		}
		select {
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-v.pins.stopped:
			return raftstore.ErrStopped
		}
	})
	if err != nil {
		return nil, plain(err)
	}
	v.schedule.checked(proto.RangeID(p.replica.RangeId), v.cfg.NowMs())
	return resp, nil
}

// digest hashes a replica's replicated state and all its engine keys and values. It calls read with the size of each
// part that it has read, and stops at an error of read.
func digest(
	view storage.Reader, ref *internalpb.ReplicaRef, read func(bytes int) error,
) (*internalpb.DigestResponse, error) {
	state, err := comparableState(view, ref)
	if err != nil {
		return nil, err
	}
	encoded, err := gproto.MarshalOptions{Deterministic: true}.Marshal(replica.Replicated(state))
	if err != nil {
		return nil, fmt.Errorf("encode the state of range %d: %w", ref.RangeId, err)
	}
	h := sha256.New()
	if ref.ForLoad { // SHA-256 would be a large part of a load's work, and nobody can choose the differences between replicas
		h = xxhash.New()
	}
	var length []byte
	add := func(b []byte) {
		length = binary.AppendUvarint(length[:0], uint64(len(b)))
		h.Write(length)
		h.Write(b)
	}
	add(encoded)
	total, unpaid := 0, 0
	for lower, upper := range keys.EngineSpans(state.Desc.Start, state.Desc.End) {
		it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
		if err != nil {
			return nil, err
		}
		for ok := it.SeekGE(lower); ok && err == nil; ok = it.Next() {
			key, value := it.Item()
			add(key)
			add(value)
			total += len(key) + len(value)
			if unpaid += len(key) + len(value); unpaid >= paceBytes {
				err, unpaid = read(unpaid), 0
			}
		}
		if err = errors.Join(err, it.Close()); err != nil {
			return nil, err
		}
	}
	if err := read(unpaid); err != nil {
		return nil, err
	}
	return &internalpb.DigestResponse{Index: state.AppliedIndex, Start: state.Desc.Start, End: state.Desc.End,
		Digest: h.Sum(nil), Bytes: uint64(total)}, nil
}
