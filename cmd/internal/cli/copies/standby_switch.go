package copies

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/operate/sites"
	gates "github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const standbySwitchHelp = `Makes the standby a tenant's primary, and the primary its standby. Nothing is lost, and calls
pause for seconds. A silent node of the primary delays it by up to 35 s. Credentials, request ids,
sync tokens, watches and consumers continue. SDKs that have the endpoints of both clusters follow
by themselves.

Once the primary has stopped serving, the clusters complete the switch without this command.

If the primary's time has a lead after wrong clocks, the command is refused without
--advance-clock. That sets this cluster's time forward for good, so the keys of all its tenants
expire earlier.`

func newStandbySwitch(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "switch NAME|--all", Short: "Let the standby take over, without a loss", Long: standbySwitchHelp,
		Example: "  vipkv standby switch bank --to west"}
	advance := c.Flags().Bool("advance-clock", false, "set the cluster's time forward to the primary's, if that is more than 10 s ahead")
	return s.onSite(c, "to", "the standby", "all tenants whose standby is that cluster", func(ctx context.Context) error {
		a.ShowProgress("catching up, then stopping the primary")
		status, err := s.admin.SwitchStandby(ctx, &vipkvpb.SwitchStandbyRequest{Tenants: s.tenants, AdvanceClock: *advance})
		if err != nil {
			return err
		}
		return s.reportTakeover(ctx, status, "switching")
	})
}

const standbyPromoteHelp = `Makes the standby a tenant's primary without the other cluster, after the loss of its site. The
tenant has all writes up to the printed time, and none after it. Repeat later erasures and
revocations. Without --accept-loss, the command only says what would be lost. It is refused while
vipkv standby switch is possible.

Devices get Gap and load their conversations again. Registered consumers continue. The former
primary stops serving when it reaches this cluster. If it is only cut off, stop its nodes: it
serves the clients that still reach it, unless vipkv standby add --max-lag stops its writes.

--force promotes a former primary again, if its successor is lost too or was promoted by mistake.
It also promotes a standby after vipkv cluster recover or restore, without what the recovery has
lost. It is refused while the other cluster answers and serves the tenant.

If the primary's clocks were ahead, the command is refused without --advance-clock. That sets this
cluster's time forward for good, so the keys of all its tenants expire earlier.`

func newStandbyPromote(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "promote NAME|--all", Short: "Let the standby take over from a lost primary", Long: standbyPromoteHelp,
		Example: "  vipkv standby promote --all --on west --accept-loss"}
	accept := c.Flags().Bool("accept-loss", false, "accept that the writes which the standby has not received are lost")
	force := c.Flags().Bool("force", false, "also promote recovered standbys, and superseded tenants, which lack all writes since the other cluster's promotion")
	advance := c.Flags().Bool("advance-clock", false, "set the cluster's time forward to the primary's last write")
	return s.onSite(c, "on", "the standby", "all tenants whose standby is that cluster", func(ctx context.Context) error {
		// After an error, the promotion must still be tried.
		if site, err := s.admin.Site(ctx); err == nil && *accept && site.ClusterVersion < uint32(gates.Branches) {
			a.Note("warning: this cluster's upgrade is not finished, so streams keep their epochs, and a pending call can change " +
				"a new record that has the number of a lost one. Restart the applications, and let them read their streams again.")
		}
		a.ShowProgress("trying to reach the primary, then applying the last writes")
		status, err := s.admin.PromoteStandby(ctx,
			&vipkvpb.PromoteStandbyRequest{Tenants: s.tenants, AcceptLoss: *accept, Force: *force, AdvanceClock: *advance})
		if err != nil {
			return err
		}
		return s.reportTakeover(ctx, status, "promoting")
	})
}

// reportTakeover waits until the tenants of a switch or a promotion serve, and prints what is lost. It fails if the
// cluster has left some of them out.
func (s *standbyCall) reportTakeover(ctx context.Context, begun *vipkvpb.StandbyStatus, activity string) error {
	status, err := s.await(ctx, sites.Names(begun), func(t *vipkvpb.PairedTenant) bool {
		return t.GetState() != vipkvpb.PairState_PAIR_STATE_SWITCHING
	}, activity)
	if err != nil {
		return err
	}
	s.NoteReservationShortages(ctx, s.admin)
	var lost []uint64
	for _, t := range status.Tenants {
		if sites.Serving(t) && t.LostAfter != 0 {
			lost = append(lost, t.LostAfter)
		}
	}
	text := fmt.Sprintf("%s is the primary of %s\n", status.Summary.GetName(), tenantsText(sites.Names(status, vipkvpb.PairRole_PAIR_ROLE_PRIMARY)))
	if len(lost) > 0 {
		defer s.NoteReplay("NAME")
		text += fmt.Sprintf("writes, erasures and revocations on %s after %s are lost\n", status.Summary.GetPeer(), restore.TimeText(slices.Min(lost)))
		if slices.Max(lost) != slices.Min(lost) {
			text += "some tenants have lost less: see vipkv standby status\n"
		}
	}
	if err := s.Result(standbyJSON(status), "%s%s", text, s.leftOut(status)); err != nil {
		return err
	}
	if left := sites.Names(status, vipkvpb.PairRole_PAIR_ROLE_STANDBY, vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED); len(left) > 0 {
		return cli.Failf(cli.ExitConflict, "vipkv standby status shows why", "these tenants were left out: %s", strings.Join(left, ", "))
	}
	return nil
}
