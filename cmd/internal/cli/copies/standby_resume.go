package copies

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const standbyResumeHelp = `Lets a primary serve without the other cluster. After a restart of all its nodes, it waits for an
answer from that one, which may have been promoted. First make sure that it was not, or both will
take writes. A suspended tenant stays suspended.

--lift-max-lag also accepts the writes that the bound of vipkv standby add --max-lag refuses. The
bound returns by itself when the standby has caught up.`

func newStandbyResume(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "resume NAME|--all", Short: "Let the primary serve without its standby", Long: standbyResumeHelp,
		Example: "  vipkv standby resume --all --on east --lift-max-lag"}
	lift := c.Flags().Bool("lift-max-lag", false, "accept writes at any lag, until the standby has caught up")
	return s.onSite(c, "on", "the primary", "all tenants whose primary is that cluster", func(ctx context.Context) error {
		status, err := s.admin.ResumeStandby(ctx, &vipkvpb.ResumeStandbyRequest{Tenants: s.tenants, LiftMaxLag: *lift})
		if err != nil {
			return err
		}
		var refused []string
		for _, t := range status.Tenants {
			if t.WritesRefused {
				refused = append(refused, t.Name)
			}
		}
		return a.Result(standbyJSON(status), "the cluster serves %s without waiting for its peer\n%s%s",
			tenantsText(sites.Names(status, vipkvpb.PairRole_PAIR_ROLE_PRIMARY)), namesLine("writes need --lift-max-lag", refused),
			namesLine("left out, because the peer is their primary",
				sites.Names(status, vipkvpb.PairRole_PAIR_ROLE_STANDBY, vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED)))
	})
}

// namesLine lists tenants after a label. It is empty if there are none.
func namesLine(label string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("%s: %s\n", label, strings.Join(names, ", "))
}
