package raftstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// sendQueue holds the range snapshots that wait for a sender. Each of them gets its turn, however often others fail and
// are requested again. The receiving stores take turns, and the snapshots for one store leave in the order of their
// arrival. The queue holds one request for each receiving replica, so the number of replicas bounds its size.
type sendQueue struct {
	wake chan struct{} // capacity 1: a snapshot may be waiting

	mu      sync.Mutex
	waiting map[sendTarget]replica.SendSnapshot
	byStore map[proto.StoreID][]sendTarget // the keys of waiting, oldest first; no list is empty
	turns   []proto.StoreID                // the keys of byStore, the next to be served first
	logged  time.Time                      // when mayLogRefusal last returned true
}

// sendTarget is the receiver of a range snapshot.
type sendTarget struct {
	id      proto.RangeID
	replica proto.ReplicaID
}

func newSendQueue() *sendQueue {
	return &sendQueue{wake: make(chan struct{}, 1),
		waiting: map[sendTarget]replica.SendSnapshot{}, byStore: map[proto.StoreID][]sendTarget{}}
}

// put adds a range snapshot. It replaces a waiting one for the same replica, and keeps that one's place.
func (q *sendQueue) put(snap replica.SendSnapshot) {
	q.mu.Lock()
	defer q.mu.Unlock()
	to := sendTarget{snap.Range, snap.ToReplica}
	if _, ok := q.waiting[to]; !ok {
		q.byStore[snap.ToStore] = append(q.byStore[snap.ToStore], to)
	}
	if !slices.Contains(q.turns, snap.ToStore) {
		q.turns = append(q.turns, snap.ToStore)
	}
	q.waiting[to] = snap
	wait.Signal(q.wake)
}

// take waits for the next range snapshot. ok is false if ctx has ended.
func (q *sendQueue) take(ctx context.Context) (snap replica.SendSnapshot, ok bool) {
	for !ok && ctx.Err() == nil && (wait.Real{}).Await(ctx, q.wake) == nil {
		snap, ok = q.pop()
	}
	return snap, ok
}

// length returns the number of range snapshots that wait.
func (q *sendQueue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting)
}

const refusalLogInterval = 200 * time.Millisecond

// mayLogRefusal limits the log to one refused range snapshot in each refusalLogInterval.
func (q *sendQueue) mayLogRefusal(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Sub(q.logged) < refusalLogInterval {
		return false
	}
	q.logged = now
	return true
}

// pop removes the next range snapshot. ok is false if the queue is empty.
func (q *sendQueue) pop() (snap replica.SendSnapshot, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.turns) == 0 {
		return snap, false
	}
	store := q.turns[0]
	targets := q.byStore[store]
	if q.turns = q.turns[1:]; len(targets) > 1 {
		q.byStore[store], q.turns = targets[1:], append(q.turns, store)
	} else {
		delete(q.byStore, store)
	}
	snap = q.waiting[targets[0]]
	delete(q.waiting, targets[0])
	wait.Signal(q.wake) // more may be waiting
	return snap, true
}
