package admission

import "testing"

func TestRequestsMaxChangesWhileCallsRun(t *testing.T) {
	c := newControl(func(c *Config) { c.RequestsMax = 8 })
	held := 0
	for _, step := range []struct{ limit, want int }{{8, 4}, {2, 4}, {20, 10}} {
		c.SetRequestsMax(step.limit)
		for c.tenants.take(party{tenant: 1}, slots, 1) {
			held++
		}
		if held != step.want {
			t.Errorf("with a limit of %d, one tenant holds %d places, want %d", step.limit, held, step.want)
		}
	}
}
