package load

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// checkOriginalTimes fails if the cluster cannot store the original times of records. An older node would drop them silently.
func checkOriginalTimes(ctx context.Context, admin *client.Admin) error {
	u, err := admin.UpgradeStatus(ctx)
	if err != nil {
		return fmt.Errorf("ask whether the cluster can store original times: %w", err)
	}
	return version.Fixed(version.Of(u.Version)).Require(version.Push, "loading records with original times")
}
