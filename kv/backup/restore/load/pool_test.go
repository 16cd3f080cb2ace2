package load

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestDefaultMemoryFitsTheMachine(t *testing.T) {
	for cfg, want := range map[Config]int{
		{}:                           576 << 20,
		{DefaultBytesMax: 128 << 20}: 128 << 20,
		{DefaultBytesMax: 1}:         MemoryBytesMin,
		{DefaultBytesMax: 1, MemoryBytes: 1 << 30}: 1 << 30,
	} {
		if got := cfg.memoryBytes(6); got != want {
			t.Errorf("%+v: %d bytes, want %d", cfg, got, want)
		}
	}
}

// busyPool returns a pool of three nodes. The given ones are full of rows of rank 0, and have more of them waiting.
func busyPool(busy ...string) (_ *Pool, sent map[string]*claim) {
	p, sent := &Pool{lanes: map[string]*ranked{}, fills: ranked{capacity: 4}}, map[string]*claim{}
	for _, address := range busy {
		sent[address] = p.lane(address).request(0, nodeBytes)
		p.lane(address).request(0, nodeBytes)
	}
	return p, sent
}

// startFrame opens a frame on the nodes a, b and c in turn. The result is closed once that has begun.
func startFrame(t *testing.T, p *Pool) <-chan struct{} {
	turn, opened := -1, make(chan struct{})
	next := func() string {
		turn++
		return []string{"a", "b", "c"}[turn%3]
	}
	go func() {
		if err := (Share{Pool: p}).onNodeWithRoom(t.Context(), next, 1<<20, func(context.Context) error {
			close(opened)
			return nil
		}); err != nil && t.Context().Err() == nil { // a frame that still waits ends with the test
			t.Error(err)
		}
	}()
	synctest.Wait()
	return opened
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestFramePassesOverBusyNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if p, _ := busyPool("a", "b"); !isClosed(startFrame(t, p)) {
			t.Error("the frame waits, although a node has room")
		}
	})
}

func TestFrameGoesAheadOfItsLoadsRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, sent := busyPool("a", "b", "c")
		opened := startFrame(t, p)
		if isClosed(opened) {
			t.Fatal("the frame went to a full node")
		}
		for _, rows := range sent {
			rows.release()
		}
		if synctest.Wait(); !isClosed(opened) {
			t.Error("the frame waits behind rows")
		}
	})
}
