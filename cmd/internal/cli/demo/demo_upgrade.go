package demo

import (
	"fmt"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	clusterversion "github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// upgradeWaits reports whether a demo's cluster waits for vipkv upgrade finish. All its nodes run this binary, so the
// result does not depend on u.Step, which lags until each node has reported its binary.
func upgradeWaits(u *vipkvpb.Upgrade) bool {
	return clusterversion.Of(max(u.Version, u.Target)) < clusterversion.Newest
}

// upgradeNotice returns the paragraph that tells of a waiting upgrade, or "". The command in it names the demo, because
// it cannot be undone, and another cluster may be selected when it is pasted.
func (d *demo) upgradeNotice(r Ready) string {
	if !r.UpgradeWaits {
		return ""
	}
	cluster := "--context " + r.Context
	if r.Context == "" {
		cluster = fmt.Sprintf("-e %s --credential @%s", r.Endpoints[0], cli.ShellQuote(d.absolute.AdminCredential()))
		if d.plaintext {
			cluster += " --plaintext"
		}
	}
	return fmt.Sprintf(`
An older vipkv made this cluster, and its upgrade waits to be finished. Until then, new
features are off, and the older vipkv can still run it. To finish it, for good:

  %s upgrade finish %s
`, commandName(d.exe), cluster)
}
