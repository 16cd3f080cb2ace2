package node_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// The next regular heartbeat comes later than the client's timeout.
func TestPutsAfterASplitWaitForNoHeartbeat(t *testing.T) {
	c := newCluster(t, 1, func(at *node.Tunables) { at.HeartbeatInterval, at.LostAfter = 30*time.Second, time.Hour })
	acme := c.tenant("acme")
	c.must(second(c.admin.Admin().SplitRange(t.Context(), keys.Plain(proto.TenantID(c.tenantID("acme")), []byte("m")))))
	for _, key := range []string{"z", "a"} {
		c.must(second(acme.Put(t.Context(), []byte(key), nil, client.PutOptions{})))
	}
}
