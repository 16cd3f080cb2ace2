package node_test

import (
	"fmt"
	"slices"
	"testing"
)

func TestProbeWorksWithoutAQuorum(t *testing.T) {
	c := newCluster(t, 3)
	c.wait("three ready nodes", func() error {
		for i, s := range c.admin.Probe(t.Context()) {
			if s.Err != nil || s.Node != uint64(i+1) || !s.Ready || s.Nodes != 3 || len(s.Unreached) > 0 {
				return fmt.Errorf("%+v", s)
			}
		}
		return nil
	})
	c.stop(2)
	c.stop(3)
	c.wait("one node that misses the others", func() error {
		s := c.admin.Probe(t.Context())
		if s[0].Err != nil || s[0].Ready || !slices.Equal(s[0].Unreached, []uint64{2, 3}) ||
			s[1].Err == nil || s[2].Err == nil {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}
