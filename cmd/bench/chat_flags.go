package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/chat"
)

// chatWindow is the default of -window for the chat workload. It is long enough to contain compactions.
const chatWindow = 30 * time.Second

// chatOptions are the flags of the chat workload.
type chatOptions struct {
	on                           bool
	size                         chat.Size
	ranges, callers, natsStreams int
	schedulerPairs               int
	systemList                   string
	messages, svg, profileDir    string

	systems []chatSystem // those in systemList
	cells   []chatCell   // those that -only selects
}

func (c *chatOptions) define(f *flag.FlagSet) {
	f.BoolVar(&c.on, "chat", false, "measure the chat workload (docs/internals/chat-benchmark.md) instead of the other cells")
	f.StringVar(&c.systemList, "systems", "vipkv,vipkv-3,vipkv-keys,etcd,nats,postgres", "with -chat: the `list` of systems to measure")
	f.IntVar(&c.size.Tenants, "tenants", 200, "with -chat: number of tenants")
	f.IntVar(&c.size.Conversations, "conversations", 100_000, "with -chat: number of conversations")
	f.IntVar(&c.size.History, "history", 20, "with -chat: mean number of messages in a conversation")
	f.IntVar(&c.callers, "callers", 64, "with -chat: number of concurrent callers")
	f.IntVar(&c.natsStreams, "nats-streams", 3, "with -chat: number of NATS streams that the tenants share")
	f.IntVar(&c.schedulerPairs, "against-no-scheduler", 0, "with -chat: after each cell of VIPKV, measure `N` pairs of windows without and with admission control")
	f.StringVar(&c.messages, "messages", "", "with -chat: take texts from the field \"text\" of the JSON lines in `file`")
	f.StringVar(&c.svg, "svg", "", "with -chat: draw a chart to `file`")
	f.StringVar(&c.profileDir, "profile", "", "with -chat or -single online: write profiles of VIPKV's nodes to `directory`")
}

// checkChat checks the flags of a run with -chat, and derives the other fields of o.chat. given lists the flags on the
// command line.
func (o *options) checkChat(given []string, only *regexp.Regexp) error {
	c := &o.chat
	for _, name := range []string{"peer", "keys", "windows", "saturate", "restart", "watches", "http", "all", "single"} {
		if slices.Contains(given, name) {
			return fmt.Errorf("-%s cannot be combined with -chat", name)
		}
	}
	if !slices.Contains(given, "window") {
		o.window = chatWindow
	}
	if c.ranges = o.ranges; c.ranges == 0 {
		c.ranges = manyRanges
	}
	if c.callers < 1 || c.natsStreams < 1 {
		return errors.New("-callers and -nats-streams must be at least 1")
	}
	if c.schedulerPairs < 0 || c.schedulerPairs > 0 && c.profileDir != "" {
		return errors.New("-against-no-scheduler must be at least 0, and cannot be combined with -profile")
	}
	for name := range strings.SplitSeq(c.systemList, ",") {
		named := func(s chatSystem) bool { return s.flag == name }
		i := slices.IndexFunc(o.chatSystems(), named)
		if i < 0 || slices.ContainsFunc(c.systems, named) {
			return fmt.Errorf("-systems has %q: list any of vipkv, vipkv-3, vipkv-keys, etcd, nats and postgres, each once", name)
		}
		c.systems = append(c.systems, o.chatSystems()[i])
	}
	if c.profileDir != "" && !slices.ContainsFunc(c.systems, func(s chatSystem) bool { return s.flag == "vipkv" }) {
		return errors.New("-profile needs vipkv in -systems")
	}
	if c.schedulerPairs > 0 && !slices.ContainsFunc(c.systems, func(s chatSystem) bool { return strings.HasPrefix(s.flag, "vipkv") }) {
		return errors.New("-against-no-scheduler needs vipkv, vipkv-3 or vipkv-keys in -systems")
	}
	c.cells = slices.DeleteFunc(chatCells(), func(cell chatCell) bool {
		return !only.MatchString(cell.name) && !only.MatchString(fmt.Sprint(cell.name, ", ", c.callers))
	})
	if len(c.cells) == 0 {
		return errors.New("-only matches none of the cells latest, unread, mix, deliver and send")
	}
	return c.size.Validate()
}

// texts returns the texts of the messages.
func (c *chatOptions) texts() ([][]byte, error) {
	if c.messages == "" {
		return chat.GenerateTexts(), nil
	}
	f, err := os.Open(c.messages)
	if err != nil {
		return nil, fmt.Errorf("-messages: %w", err)
	}
	defer f.Close()
	texts, err := chat.ReadTexts(f)
	if err != nil {
		return nil, fmt.Errorf(`-messages: %s: %w; each line must look like {"text":"hello"}`, c.messages, err)
	}
	return texts, nil
}
