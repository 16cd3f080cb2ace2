package proc_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Clients find leaders at the addresses that the placement driver knows, and one of them is its own.
func TestAllNodesAnnounceTheirNewAddresses(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it starts a cluster twice")
	}
	o := proc.Options{Binary: proctest.Build(t), Dir: t.TempDir()}
	if err := proctest.NewCluster(t, o).Stop(1, 2, 3); err != nil {
		t.Fatal(err)
	}
	c, err := proc.Reopen(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	err = c.WaitStatus(t.Context(), 20*time.Second, "wait for the new addresses", func(s *vipkvpb.StatusResponse) string {
		for _, n := range s.Nodes {
			if n.ClientAddress != c.Endpoint(int(n.Id)) {
				return fmt.Sprintf("node %d is listed at %s", n.Id, n.ClientAddress)
			}
		}
		return ""
	})
	if err != nil {
		t.Fatal(err)
	}
}
