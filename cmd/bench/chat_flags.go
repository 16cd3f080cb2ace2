package main

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/age"
	"github.com/vipkv/vipkv/cmd/bench/chat"
)

// The defaults of -windows and -window for the chat workload. Together, they contain several compactions.
const chatWindows, chatWindowLength = 6, 20 * time.Second

const chatCallers = 64 // the default of -callers

// chatOptions are the flags of the chat workload.
type chatOptions struct {
	on, delays                bool
	size                      chat.Size
	ranges, callers           int
	warmUp, restartWindow     time.Duration
	subkeyAge                 time.Duration
	restarts                  int
	systemList                string
	keep, baseBinary          string
	messages, svg, profileDir string

	systems []chatSystem // those in systemList
	cells   []chatCell   // those that -only selects
}

func (c *chatOptions) define(f *flag.FlagSet) {
	f.BoolVar(&c.on, "chat", false, "measure the chat workload (docs/internals/chat-benchmark.md) instead of the other cells")
	f.StringVar(&c.systemList, "systems", "postgres-live,vipkv,postgres",
		"with -chat: the `list` of systems to measure; there are also vipkv-new, vipkv-base, vipkv-base-new and vipkv-3")
	f.StringVar(&c.baseBinary, "vipkv-base", "", "with -chat: `path` of the vipkv binary of the system vipkv-base; -systems is then vipkv,vipkv-base by default")
	f.BoolVar(&c.delays, "delays", false,
		"with -chat: add 0.2 ms to each round trip and 0.5 ms to each sync, as root; without -only, measure the mix with up to 64 callers")
	f.StringVar(&c.keep, "keep", "", "with -chat: keep the loaded data of VIPKV and PostgreSQL in `directory`, and start from a copy of it")
	f.DurationVar(&c.warmUp, "warm-up", 20*time.Second, "with -chat: duration of the load on each system before the windows of a cell")
	f.DurationVar(&c.restartWindow, "restart-window", 30*time.Second, "with -chat: duration of a window of the cell restart")
	f.IntVar(&c.restarts, "restarts", 3, "with -chat: number of restarts of each system in the cell restart, with one window after each")
	f.IntVar(&c.size.Tenants, "tenants", 200, "with -chat: number of tenants")
	f.IntVar(&c.size.Conversations, "conversations", 100_000, "with -chat: number of conversations")
	f.IntVar(&c.size.History, "history", 20, "with -chat: mean number of messages in a conversation")
	f.IntVar(&c.callers, "callers", chatCallers, "with -chat: number of concurrent callers, except at the other points of the curve")
	f.DurationVar(&c.subkeyAge, "subkey-age", 0,
		"with -chat: give VIPKV's year of history a new subkey this often; 0 leaves it as loaded (default: as often as this release does)")
	f.StringVar(&c.messages, "messages", "", "with -chat: take texts from the field \"text\" of the JSON lines in `file`")
	f.StringVar(&c.svg, "svg", "", "with -chat: draw the curve to `file`")
	f.StringVar(&c.profileDir, "profile", "", "with -chat or -single online: write profiles of VIPKV's nodes and of the bench to `directory`")
}

// checkChat checks the flags of a run with -chat, and derives the other fields of o.chat. given lists the flags on the
// command line.
func (o *options) checkChat(given []string, only *regexp.Regexp) (err error) {
	c := &o.chat
	for _, name := range []string{"peer", "keys", "saturate", "restart", "all", "single"} {
		if slices.Contains(given, name) {
			return fmt.Errorf("-%s cannot be combined with -chat", name)
		}
	}
	if !slices.Contains(given, "windows") {
		o.windows = chatWindows
	}
	if !slices.Contains(given, "window") {
		o.window = chatWindowLength
	}
	if c.baseBinary != "" && !slices.Contains(given, "systems") {
		c.systemList = "vipkv,vipkv-base"
	}
	if strings.Contains(c.systemList, "vipkv-base") != (c.baseBinary != "") {
		return errors.New("-vipkv-base and the system vipkv-base in -systems need each other")
	}
	if c.warmUp < 0 || c.warmUp > 0 && c.warmUp < windowMin || c.restartWindow < windowMin || c.restarts < 1 {
		return fmt.Errorf("-warm-up must be 0 or at least %v, -restart-window at least %[1]v, and -restarts at least 1", windowMin)
	}
	if c.ranges = o.ranges; c.ranges == 0 {
		c.ranges = manyRanges
	}
	if c.callers < 1 {
		return errors.New("-callers must be at least 1")
	}
	if !slices.Contains(given, "subkey-age") {
		if c.subkeyAge, err = age.DefaultSubkeyAge(); err != nil {
			return err
		}
	} else if c.subkeyAge != 0 && (c.subkeyAge < time.Hour || c.subkeyAge > age.Year) {
		return errors.New("-subkey-age must be 0, or from 1h to 8760h")
	}
	for name := range strings.SplitSeq(c.systemList, ",") {
		named := func(s chatSystem) bool { return s.flag == name }
		i := slices.IndexFunc(o.chatSystems(), named)
		if i < 0 || slices.ContainsFunc(c.systems, named) {
			return fmt.Errorf("-systems has %q: list any of vipkv, vipkv-new, vipkv-base, vipkv-base-new, vipkv-3, postgres and postgres-live, each once", name)
		}
		c.systems = append(c.systems, o.chatSystems()[i])
	}
	if c.profileDir != "" && !slices.ContainsFunc(c.systems, func(s chatSystem) bool { return s.flag == "vipkv" }) {
		return errors.New("-profile needs vipkv in -systems")
	}
	return errors.Join(c.selectCells(only), c.size.Validate())
}

// selectCells sets c.cells. The headline also has its name as a point of the curve.
func (c *chatOptions) selectCells(only *regexp.Regexp) error {
	for _, cell := range chatCells(c.callers) {
		names := []string{cell.name, fmt.Sprint(cell.name, ", ", cell.callers)}
		if cell.name == chatHeadline {
			names = append(names, fmt.Sprint("curve-", cell.callers))
		}
		byDefault := cell.kind != ageCell && (!c.delays || cell.hasDelays())
		if slices.ContainsFunc(names, only.MatchString) && (byDefault || only.String() != "") {
			c.cells = append(c.cells, cell)
		}
	}
	switch {
	case len(c.cells) == 0:
		return errors.New("-only matches none of the cells latest, history, unread, previews, older, mix, curve-N, deliver, send and restart")
	case c.svg != "" && len(curveOf(c.cells)) == 0:
		return errors.New("-svg draws the curve, so -only must match mix or curve")
	}
	return nil
}
