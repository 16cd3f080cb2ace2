package wait_test

import (
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto/wait"
)

func TestReacquireGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, order := wait.NewTurns[int](1, nil), ""
		turns.Force(0)
		for _, task := range "aXbY" {
			go func() {
				if task < 'a' {
					turns.Reacquire(0)
				} else if err := turns.Acquire(t.Context(), 0); err != nil {
					t.Error(err)
				}
				order += string(task)
				turns.Release(0)
			}()
			synctest.Wait()
		}
		turns.Release(0)
		if synctest.Wait(); order != "XYab" || turns.Full(0) {
			t.Errorf("order %q, full: %v", order, turns.Full(0))
		}
	})
}
