package data

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

// filterFlags are the filters of "conversation history".
type filterFlags struct {
	client.HistoryFilter
	root seqFlag
}

func (h *filterFlags) register(f *pflag.FlagSet) {
	f.StringVar(&h.Label, "label", "", "print messages with this label")
	f.Var(&h.root, "thread", "print the replies to the message with this number")
	f.StringVar(&h.Sender, "sender", "", "print the messages of this `user`")
	f.Var(cli.PastTime{At: &h.Since}, "since", "print messages from this time on, such as 2026-03-01T09:00Z, or 2h for two hours ago")
	f.Var(cli.PastTime{At: &h.Until}, "until", "print messages before this time")
	f.BoolVar(&h.HideReplies, "hide-replies", false, "leave out the quiet replies in threads")
}

// finish checks the parsed flags, and completes the filter.
func (h *filterFlags) finish(f *pflag.FlagSet) error {
	switch {
	case f.Changed("label") && h.Label == "", f.Changed("sender") && h.Sender == "": // an unset variable must not select everything
		return cli.Usagef("", "--label and --sender must not be empty")
	case h.root != 0 && (h.Label != "" || h.HideReplies):
		return cli.Usagef("", "--thread cannot be combined with --label or --hide-replies")
	case h.root != 0:
		h.Label = client.ThreadLabel(uint64(h.root))
	}
	return nil
}

// threads are the threads of a history's pages, by root.
type threads map[uint64]client.Thread

// json returns the threads in the order of their roots.
func (all threads) json() []cli.Object {
	list := []cli.Object{}
	for _, root := range slices.Sorted(maps.Keys(all)) {
		t := all[root]
		o := cli.Object{"root": root, "replies": t.Replies, "at_least": t.AtLeast, "version": t.Version}.WithText("version")
		if t.LastReplySeq != 0 {
			o["last_reply_seq"], o["last_reply_ms"] = t.LastReplySeq, t.LastReplyTime.UnixMilli()
		}
		list = append(list, o)
	}
	return list
}

func repliesText(t client.Thread) string {
	if t.AtLeast {
		return fmt.Sprint(t.Replies, "+")
	} else if t.Replies == 0 {
		return "-"
	}
	return fmt.Sprint(t.Replies)
}

func hasLabels(r client.Record) bool { return len(r.Labels) > 0 || r.Quiet }

// withLabels adds the fields "labels" and "quiet", if the record has them.
func withLabels(o cli.Object, r client.Record) cli.Object {
	if len(r.Labels) > 0 {
		o["labels"] = r.Labels
	}
	if r.Quiet {
		o["quiet"] = true
	}
	return o
}

// labelsText returns a record's labels, and "(quiet)" if it is quiet.
func labelsText(r client.Record) string {
	if !hasLabels(r) {
		return "-"
	}
	var words []string
	for _, l := range r.Labels {
		if strings.ContainsAny(l, " (") || l == "-" { // it would read as several labels, or as a remark
			words = append(words, fmt.Sprintf("%q", l))
		} else {
			words = append(words, cli.Quote([]byte(l)))
		}
	}
	if r.Quiet {
		words = append(words, "(quiet)")
	}
	return strings.Join(words, " ")
}
