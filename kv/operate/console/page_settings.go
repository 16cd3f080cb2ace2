package console

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (s *source) settingsPart(ctx context.Context, _ query) []widget {
	settings, err := s.settings(ctx)
	effects := map[vipkvpb.SettingEffect]string{
		vipkvpb.SettingEffect_SETTING_EFFECT_LIVE:    "at once",
		vipkvpb.SettingEffect_SETTING_EFFECT_RESTART: "at a restart",
		vipkvpb.SettingEffect_SETTING_EFFECT_NODE:    "for each node",
	}
	all := newTable("Setting", "Value", "State", "Default", "Takes effect", "Meaning")
	for _, v := range settings.GetSettings() {
		var pins []string
		pinned := map[string][]uint64{}
		for _, p := range v.Pins {
			pinned[p.Value] = append(pinned[p.Value], p.Node)
		}
		for _, value := range slices.Sorted(maps.Keys(pinned)) {
			pins = append(pins, withUnit(v.Name, value)+" on "+nodeList(pinned[value]))
		}
		var state cell
		switch {
		case len(v.Restart) > 0:
			state = cell{Text: "needs a restart", Style: "badge", Tone: warn, Sub: nodeList(v.Restart)}
		case len(pins) > 0:
			state = badge("pinned", info)
		case v.Changed:
			state = badge("changed", info)
		}
		all.add(text(v.Name), cell{Text: withUnit(v.Name, v.Value), Style: "key", Sub: strings.Join(pins, "; ")}, state, keyCell(withUnit(v.Name, v.DefaultValue)),
			text(effects[v.Effect]), prose(v.Help))
	}
	history := newTable("Time", "Setting", "Before", "After")
	for _, c := range slices.Backward(settings.GetHistory()) {
		history.add(timeCell(c.TimeMs), text(c.Name), keyCell(cmp.Or(withUnit(c.Name, c.Before), "(default)")),
			keyCell(cmp.Or(withUnit(c.Name, c.After), "(default)")))
	}
	return []widget{
		{Title: "All settings", Note: "Change one with vipkv config set NAME VALUE.", Error: failure(err),
			Empty: "The settings are not known.", Table: all},
		{Title: "Changes", Empty: "No setting has been changed.", Table: history},
	}
}

// withUnit rounds a size that the cluster gives as a bare number, because it is no multiple of a unit.
func withUnit(name, value string) string {
	if n, err := strconv.ParseUint(value, 10, 64); err == nil && (strings.HasSuffix(name, "-bytes") || name == "snapshot-rate") {
		return size(float64(n))
	}
	return value
}
