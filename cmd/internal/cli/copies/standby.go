package copies

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const standbyHelp = `Keeps a live copy of tenants on a second cluster, to survive the loss of a site or to move a
tenant. The clusters are named by their contexts, which need the admin credential: see vipkv
context. Each command can be repeated after an interruption.

  vipkv standby pair east west
  vipkv standby add bank --from east --to west
  vipkv standby switch bank --to west

To try it on this machine, run vipkv demo --standby --data ./sites.`

func newStandby(a *cli.App) *cobra.Command {
	c := cli.NewGroup("standby", "Keep copies of tenants on a second cluster, and switch to it",
		newStandbyPair(a), newStandbyUnpair(a), newStandbyAdd(a), newStandbyStatus(a), newStandbyVerify(a),
		newStandbySwitch(a), newStandbyPromote(a), newStandbyResume(a), newStandbyLost(a), newStandbyRejoin(a), newStandbyRemove(a))
	c.Long = standbyHelp
	return c
}

// openSite returns a client with the endpoints and the admin credential of a context.
func openSite(ctx context.Context, a *cli.App, name string) (*client.Client, error) {
	if name == "" { // as from an unset variable
		return nil, cli.Usagef("vipkv context list shows the names", "the name of the context is empty")
	}
	other := *a
	other.Endpoints, other.Credential, other.Target = nil, "", cli.Target{ContextFlag: name}
	return other.Open(ctx)
}

// standbyCall is one run of a command that acts on paired tenants in one cluster.
type standbyCall struct {
	*cli.App
	admin   *client.Admin
	tenants *vipkvpb.TenantChoice
	noWait  bool
	waitMax time.Duration
}

// onSite completes a command that takes a tenant's name or --all. siteFlag names the context of its cluster.
func (s *standbyCall) onSite(c *cobra.Command, siteFlag, siteHelp, allHelp string, run func(context.Context) error) *cobra.Command {
	s.tenants = &vipkvpb.TenantChoice{}
	site := c.Flags().String(siteFlag, "", "the context of "+siteHelp+" (default: the current cluster)")
	_ = c.RegisterFlagCompletionFunc(siteFlag, s.CompleteContextName) // fails only if the flag does not exist
	c.Flags().BoolVar(&s.tenants.All, "all", false, allHelp)
	c.Args = cli.ArgsBetween(0, 1)
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 1 {
			s.tenants.Name = args[0]
		}
		if s.tenants.All == (len(args) == 1) || len(args) == 1 && args[0] == "" {
			return cli.Usagef("usage: "+c.UseLine(), "give either a tenant's name or --all")
		}
		if s.waitMax < 0 {
			return cli.Usagef("", "--wait must not be negative")
		}
		if changed := c.Flags().Changed; changed(siteFlag) {
			if *site == "" {
				return cli.Usagef("vipkv context list shows the names", "--%s is empty", siteFlag)
			}
			if changed("endpoints") || changed("context") && s.Target.ContextFlag != *site {
				return cli.Usagef("", "--%s names the cluster, so leave out --context and --endpoints", siteFlag)
			}
			s.Target.ContextFlag = *site
		}
		return s.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			s.admin = cl.Admin()
			defer s.ShowProgress("")
			err := run(c.Context())
			if code, _ := cli.Explain(err); err != nil && code == cli.ExitUnavailable {
				return cli.Failf(code, standbyGoesOn, "%w", err)
			}
			return err
		})(c, args)
	}
	return c
}

const standbyGoesOn = "what has begun goes on: see vipkv standby status, or run the command again"

// waitFlags adds the flags of a command that starts a long change.
func (s *standbyCall) waitFlags(c *cobra.Command) {
	c.Flags().BoolVar(&s.noWait, "no-wait", false, "return as soon as the change has begun")
	c.Flags().DurationVar(&s.waitMax, "wait", 0, "stop waiting after this time (default: no limit)")
}

// await shows the progress of tenants until they have reached a goal, and returns their status.
func (s *standbyCall) await(ctx context.Context, names []string, goal sites.Goal, activity string) (last *vipkvpb.StandbyStatus, _ error) {
	err := s.AwaitProgress(ctx, s.waitMax, standbyGoesOn, func() (cli.Progress, error) {
		p, err := sites.Poll(ctx, s.admin, names, goal)
		if err != nil {
			return cli.Progress{}, err
		}
		last = p.Status
		now := cli.Progress{Done: len(p.Pending) == 0 || s.noWait, Text: activity + " " + tenantsText(p.Pending)}
		if len(names) > 1 {
			now.Part, now.Whole = uint64(len(names)-len(p.Pending)), uint64(len(names))
		}
		if p.Problem != "" {
			now.Text += "; " + p.Problem
		}
		var copied uint64
		var leftMs int64
		for _, t := range last.Tenants {
			copied, leftMs = copied+t.CopiedBytes, max(leftMs, t.Copy.GetLeftMs())
		}
		if copied > 0 {
			now.Detail = cli.Size(copied) + " copied" + cli.WorkLeftText(leftMs)
		}
		return now, nil
	})
	return last, err
}

// tenantsText names one tenant, and counts several.
func tenantsText(names []string) string {
	if len(names) == 1 {
		return "tenant " + names[0]
	}
	return fmt.Sprint(len(names), " tenants")
}
