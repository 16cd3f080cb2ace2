package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/settings"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const configListHelp = `Lists the cluster's settings. The column EFFECT says when a change applies:

  live     within a heartbeat
  restart  at each node's next start; NOTES names the nodes that still use an earlier value
  node     never: the setting is each node's own, given with vipkv start --set

A value that a node was given with vipkv start --set, or in its configuration file, is a
per-node override, or pin. On
that node it overrides the cluster's value.`

const configSetHelp = `Changes settings for all nodes, and waits until the live nodes have them.
Several values are checked together, also against the nodes' pins. If one is bad, nothing changes.

  vipkv config set lost-after 5m
  vipkv config set split-bytes=256MiB history=1h`

func newConfig(a *cli.App) *cobra.Command {
	return cli.NewGroup("config", "Show and change the settings of a running cluster",
		&cobra.Command{Use: "list", Short: "List all settings", Long: configListHelp, Args: cli.ArgsBetween(0, 0),
			RunE: withSettings(a, listSettings)},
		&cobra.Command{Use: "get NAME", Short: "Print the cluster's value of a setting", Args: cli.ArgsBetween(1, 1),
			ValidArgsFunction: completeSettings, RunE: withSettings(a, getSetting)},
		&cobra.Command{Use: "set {NAME VALUE | NAME=VALUE...}", Short: "Change settings", Long: configSetHelp,
			Args: cli.ArgsBetween(1, -1), ValidArgsFunction: completeSettings,
			RunE: func(c *cobra.Command, args []string) error {
				values, err := settingValues(args)
				if err != nil {
					return err
				}
				return changeSettings(c.Context(), a, values, nil)
			}},
		&cobra.Command{Use: "reset NAME...", Short: "Return settings to their defaults", Args: cli.ArgsBetween(1, -1),
			ValidArgsFunction: completeSettings,
			RunE:              func(c *cobra.Command, args []string) error { return changeSettings(c.Context(), a, nil, args) }},
		&cobra.Command{Use: "history", Short: "List the last 100 changes", Args: cli.ArgsBetween(0, 0),
			RunE: withSettings(a, listSettingChanges)})
}

func completeSettings(*cobra.Command, []string, string) (names []string, _ cobra.ShellCompDirective) {
	for _, s := range settings.Table() {
		names = append(names, s.Name+"\t"+s.Help)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// settingValues reads the arguments of config set.
func settingValues(args []string) (map[string]string, error) {
	if len(args) == 2 && !strings.Contains(args[0]+args[1], "=") {
		return map[string]string{args[0]: args[1]}, nil
	}
	values := map[string]string{}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok || name == "" {
			return nil, cli.Usagef("vipkv config set lost-after=5m split-bytes=256MiB", "%q is not NAME=VALUE", arg)
		}
		if _, twice := values[name]; twice {
			return nil, cli.Usagef("", "%q is given twice", name)
		}
		values[name] = value
	}
	return values, nil
}

// withSettings returns a RunE function that reads the settings and passes them to show.
func withSettings(a *cli.App, show func(*cli.App, *vipkvpb.Settings, []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		cl, all, err := openUpgraded(c.Context(), a, (*client.Admin).ListSettings)
		if err != nil {
			return err
		}
		defer cl.Close()
		return show(a, all, args)
	}
}

func listSettings(a *cli.App, all *vipkvpb.Settings, _ []string) error {
	rows := [][]string{{"NAME", "VALUE", "DEFAULT", "EFFECT", "NOTES"}}
	for _, s := range all.Settings {
		rows = append(rows, []string{s.Name, s.Value, s.DefaultValue, proto.Word(s.Effect), settingNotes(s)})
	}
	return a.ResultTable(settingsJSON(all, all.Settings), rows)
}

func getSetting(a *cli.App, all *vipkvpb.Settings, args []string) error {
	for _, s := range all.Settings {
		if s.Name != args[0] {
			continue
		}
		if notes := settingNotes(s); notes != "" && !a.JSON {
			a.Note(notes)
		}
		return a.Result(settingJSON(s), "%s\n", s.Value)
	}
	return cli.Usagef("vipkv config list shows the settings", "unknown setting %q", args[0])
}

func listSettingChanges(a *cli.App, all *vipkvpb.Settings, _ []string) error {
	rows, changes := [][]string{{"REVISION", "TIME", "NAME", "BEFORE", "AFTER"}}, []cli.Object{}
	for _, c := range all.History {
		rows = append(rows, []string{cli.U64(c.Revision), time.UnixMilli(c.TimeMs).UTC().Format(time.RFC3339), c.Name,
			cmp.Or(c.Before, "(default)"), cmp.Or(c.After, "(default)")})
		changes = append(changes, cli.Object{
			"revision": c.Revision, "time_ms": c.TimeMs, "name": c.Name, "before": c.Before, "after": c.After})
	}
	return a.ResultTable(cli.Object{"changes": changes}, rows)
}

// changeSettings makes a change, waits for at most --timeout until the live nodes have it, and prints the result.
func changeSettings(ctx context.Context, a *cli.App, values map[string]string, reset []string) error {
	cl, all, err := openUpgraded(ctx, a, func(admin *client.Admin, ctx context.Context) (*vipkvpb.Settings, error) {
		return admin.ChangeSettings(ctx, values, reset...)
	})
	if err != nil {
		return err
	}
	defer cl.Close()
	for deadline := time.Now().Add(a.Timeout); len(all.Behind) > 0 && time.Now().Before(deadline); {
		select {
		case <-time.After(upgradePoll):
		case <-ctx.Done():
			return ctx.Err()
		}
		newer, err := cl.Admin().ListSettings(ctx)
		if err != nil {
			break // the change is saved, and the result names the nodes that have not confirmed it
		}
		all = newer
	}
	names := slices.AppendSeq(reset, maps.Keys(values))
	var changed []*vipkvpb.Setting
	var text strings.Builder
	for _, s := range all.Settings {
		if slices.Contains(names, s.Name) {
			changed = append(changed, s)
			fmt.Fprintln(&text, strings.TrimSuffix(fmt.Sprintf("%s is %s; %s", s.Name, s.Value, settingNotes(s)), "; "))
		}
	}
	if len(all.Behind) > 0 {
		fmt.Fprintf(&text, "saved, but not yet confirmed by %s\n", cli.NodeList(all.Behind))
	}
	return a.Result(settingsJSON(all, changed), "%s", text.String())
}

// settingNotes names the nodes that do not use the cluster's value of a setting, with the reason.
func settingNotes(s *vipkvpb.Setting) string {
	nodesOf := map[string][]uint64{}
	for _, p := range s.Pins {
		nodesOf[p.Value] = append(nodesOf[p.Value], p.Node)
	}
	var notes []string
	for _, value := range slices.Sorted(maps.Keys(nodesOf)) {
		notes = append(notes, fmt.Sprintf("pinned to %s on %s", value, cli.NodeList(nodesOf[value])))
	}
	if len(s.Restart) > 0 {
		notes = append(notes, "waits for a restart of "+cli.NodeList(s.Restart))
	}
	return strings.Join(notes, "; ")
}

func settingsJSON(all *vipkvpb.Settings, shown []*vipkvpb.Setting) cli.Object {
	list := []cli.Object{}
	for _, s := range shown {
		list = append(list, settingJSON(s))
	}
	return cli.Object{"revision": all.Revision, "settings": list, "behind": append([]uint64{}, all.Behind...)}
}

func settingJSON(s *vipkvpb.Setting) cli.Object {
	pins := []cli.Object{}
	for _, p := range s.Pins {
		pins = append(pins, cli.Object{"node": p.Node, "value": p.Value})
	}
	return cli.Object{"name": s.Name, "help": s.Help, "value": s.Value, "default": s.DefaultValue, "changed": s.Changed,
		"effect": proto.Word(s.Effect), "pins": pins, "restart": append([]uint64{}, s.Restart...)}
}

// VersionAndPins returns the lines of vipkv status on the cluster's version and on the pins that override settings of
// the cluster. Neither is a problem. A node with a binary of version 1 reports none of this.
func VersionAndPins(s *vipkvpb.StatusResponse) string {
	if s.ClusterVersion == 0 {
		return ""
	}
	text := fmt.Sprintf("cluster version: %d", s.ClusterVersion)
	if slices.ContainsFunc(s.Nodes, func(n *vipkvpb.Node) bool { return n.NewestVersion > s.ClusterVersion }) {
		text += "; an upgrade is not finished: see vipkv upgrade status"
	}
	for _, row := range settings.Table() {
		pinned := &vipkvpb.Setting{}
		for _, n := range s.Nodes {
			if value, ok := n.Pins[row.Name]; ok && row.Effect != settings.Own {
				pinned.Pins = append(pinned.Pins, &vipkvpb.SettingPin{Node: n.Id, Value: value})
			}
		}
		if len(pinned.Pins) > 0 {
			text += fmt.Sprintf("\nsetting %s: %s", row.Name, settingNotes(pinned))
		}
	}
	return text + "\n"
}
