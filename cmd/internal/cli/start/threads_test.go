package start

import "testing"

func TestOnlySmallMachinesGetMoreThreads(t *testing.T) {
	for _, c := range []struct{ cpus, chosen, want int }{{1, 1, 2}, {2, 2, 4}, {3, 3, 4}, {16, 16, 16}, {16, 2, 2}} {
		if got := threadsFor(c.cpus, c.chosen); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
