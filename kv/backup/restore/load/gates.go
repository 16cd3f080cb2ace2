package load

import (
	"context"
	"fmt"
	"sync"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// gateCheck returns a function that fails if the cluster cannot store what lies behind a gate. An older node would drop that
// silently. The function asks the cluster once.
func gateCheck(ctx context.Context, admin *client.Admin, gate version.Version, what string) func() error {
	return sync.OnceValue(func() error {
		u, err := admin.UpgradeStatus(ctx)
		if err != nil {
			return fmt.Errorf("ask whether the cluster can store %s: %w", what, err)
		}
		return version.Fixed(version.Of(u.Version)).Require(gate, "loading "+what)
	})
}
