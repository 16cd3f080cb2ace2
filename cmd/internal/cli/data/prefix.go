package data

import (
	"errors"
	"fmt"
	"iter"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

// singlePrefix is the value of --prefix. It refuses a second one, which pflag would let replace the first.
type singlePrefix struct {
	text *string
	set  bool
}

func prefixFlag(text *string) pflag.Value { return &singlePrefix{text: text} }

func (p *singlePrefix) Set(text string) error {
	if p.set {
		return errors.New("it can be given only once; run the command for each prefix")
	}
	*p.text, p.set = text, true
	return nil
}

func (p *singlePrefix) String() string { return *p.text }
func (p *singlePrefix) Type() string   { return "string" }

// noteUnmatched is called when a prefix has matched nothing. It warns if the prefix looks like a list or a pattern.
func noteUnmatched(a *cli.App, prefix string) {
	if doubt := input.PrefixDoubt(prefix); doubt != "" {
		a.Note(fmt.Sprintf("warning: nothing begins with %q: %s", prefix, doubt))
	}
}

// notingUnmatched passes on the items of a scan, and calls noteUnmatched if there are none.
func notingUnmatched(a *cli.App, prefix string, items iter.Seq2[client.Item, error]) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		empty := true
		for item, err := range items {
			if empty = false; !yield(item, err) {
				return
			}
		}
		if empty {
			noteUnmatched(a, prefix)
		}
	}
}
