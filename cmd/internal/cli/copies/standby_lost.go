package copies

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const standbyLostHelp = `Lists the writes that a promotion has lost: keys, records, members and annotations, and their
deletions. Run it on the former primary once that is back. With --json, each write is a line.

Run it before vipkv standby rejoin. Afterwards it reads the clone NAME-lost, which shows no
deletions, overwritten versions or keys that expire. Changes of credentials and roles are in the
former primary's audit log.`

func newStandbyLost(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "lost NAME|--all", Short: "List the writes that a promotion has lost", Long: standbyLostHelp,
		Example: "  vipkv standby lost bank --on east\n  vipkv standby lost --all --on east --values --json >lost.ndjson"}
	values := c.Flags().Bool("values", false, "also print the values and bodies")
	s.waitMax = time.Minute
	return s.onSite(c, "on", "the former primary", "all tenants that have lost writes there", func(ctx context.Context) error {
		losses, err := s.losses(ctx)
		for i := 0; err == nil && i < len(losses); i++ {
			err = s.printLoss(ctx, losses[i], *values)
		}
		return err
	})
}

func (s *standbyCall) losses(ctx context.Context) ([]sites.Loss, error) {
	paired, err := s.admin.StandbyStatus(ctx, s.tenants.Name)
	if err == nil && len(paired.Tenants) > 0 {
		_, err = s.await(ctx, sites.Names(paired), knowsItsRole, "asking the peer about")
	}
	if s.ShowProgress(""); err != nil {
		return nil, err
	}
	losses, err := sites.Losses(ctx, s.admin, s.tenants.Name)
	if err == nil && len(losses) == 0 {
		err = cli.Failf(cli.ExitNotFound, "run the command on the former primary, once it reaches the promoted cluster",
			"this cluster has no superseded copy of %s, and no clone of one", cmp.Or(s.tenants.Name, "any tenant"))
	}
	return losses, err
}

// knowsItsRole is false for a tenant of a cluster that has just returned, and may not know of a promotion yet.
func knowsItsRole(t *vipkvpb.PairedTenant) bool {
	return t.GetState() != vipkvpb.PairState_PAIR_STATE_WAITING && t.GetState() != vipkvpb.PairState_PAIR_STATE_SWITCHING
}

func (s *standbyCall) printLoss(ctx context.Context, l sites.Loss, values bool) error {
	var count uint64
	whole, err := l.Each(ctx, s.admin, func(c *vipkvpb.Change) error {
		count++
		o, text := lostWrite(c, values)
		o["tenant"] = l.Tenant
		return s.Result(o, "%s  %s  %s\n", l.Tenant, restore.TimeText(c.Version), text)
	})
	if err != nil {
		return cli.LiveError(l.KeptIn, err)
	}
	if !whole {
		s.Note(fmt.Sprintf("warning: tenant %s has no history of that time, so the list lacks deletions and overwritten versions, "+
			"and may lack keys that expire", l.KeptIn))
	}
	return s.Result(cli.Object{"tenant": l.Tenant, "kind": "summary", "kept_in": l.KeptIn, "lost_after": l.After, "writes": count,
		"complete": whole}.WithText("lost_after"), "tenant %s has lost %s after %s\n", l.Tenant, cli.Plural(count, "write"), restore.TimeText(l.After))
}

// lostWrite describes a write for --json, and as text.
func lostWrite(c *vipkvpb.Change, values bool) (cli.Object, string) {
	kind := proto.Word(c.Kind)
	switch {
	case c.Erased:
		kind = "erase"
	case c.Removed:
		kind = "remove"
	case c.Annotation.GetDeleted():
		kind = "delete annotation"
	}
	kind = strings.ReplaceAll(kind, " ", "_")
	o, text := cli.Object{"kind": kind, "version": c.Version}.WithText("version").Bytes("key", c.Key), kind+" "+cli.Quote(c.Key)
	if seq := cmp.Or(c.Record.GetSeq(), c.Annotation.GetSeq(), c.FloorSeq); seq != 0 {
		o["seq"], text = seq, fmt.Sprint(text, " ", seq)
	}
	if user := cmp.Or(c.Record.GetSender(), c.Member.GetUser(), c.Annotation.GetUser()); user != "" {
		o["user"], text = user, text+" user "+cli.Quote([]byte(user))
	}
	if value := slices.Concat(c.Value, c.Record.GetBody(), c.Member.GetData(), c.Annotation.GetValue()); values && len(value) > 0 {
		o, text = o.Bytes("value", value), text+": "+cli.ValueCell(value)
	}
	return o, text
}
