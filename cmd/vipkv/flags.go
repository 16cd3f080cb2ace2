package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
)

// useInputParsers makes package input read the standard flags of a command and of all its subcommands. So no duration
// refuses days, and no integer is octal, however a command registers its flags.
func useInputParsers(c *cobra.Command) {
	replace := func(f *pflag.Flag) {
		if _, done := f.Value.(respelled); done {
			return
		}
		switch f.Value.Type() {
		case "duration":
			f.Value = respelled{f.Value, respell(input.ParseDuration)}
			if d, err := time.ParseDuration(f.DefValue); err == nil {
				f.DefValue = input.DurationFlag(&d).String()
			}
		case "int", "int32", "int64":
			f.Value = respelled{f.Value, respell(input.ParseInt[int64])}
		case "uint", "uint32", "uint64":
			f.Value = respelled{f.Value, respell(input.ParseInt[uint64])}
		}
	}
	c.Flags().VisitAll(replace)
	c.PersistentFlags().VisitAll(replace)
	for _, sub := range c.Commands() {
		useInputParsers(sub)
	}
}

// respelled is a flag's value that gets its text in the one spelling that pflag reads correctly.
type respelled struct {
	pflag.Value
	respell func(string) (string, error)
}

func (r respelled) Set(text string) error {
	text, err := r.respell(text)
	if err != nil {
		return err
	}
	return r.Value.Set(text)
}

func respell[T any](parse func(string) (T, error)) func(string) (string, error) {
	return func(text string) (string, error) {
		v, err := parse(unquoted(text))
		return fmt.Sprint(v), err
	}
}

// unquoted removes the double quotes in which jq prints a string such as version_text.
func unquoted(text string) string {
	if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		return text[1 : len(text)-1]
	}
	return text
}

// readTime is the value of a flag that gives the timestamp of a read.
type readTime struct {
	timestamp uint64
	converted bool // the user gave a time
}

func (r *readTime) Set(text string) (err error) {
	r.timestamp, err = input.ParseTimestamp(unquoted(text))
	r.converted = r.timestamp != 0 && !strings.Contains(text, r.String())
	return err
}

func (r *readTime) String() string { return u64(r.timestamp) }
func (r *readTime) Type() string   { return "time" }

// pastTime is the value of a flag that gives a time, or a duration before now.
type pastTime struct{ at *time.Time }

func (p pastTime) Set(text string) (err error) {
	if *p.at, err = input.ParseTime(unquoted(text)); err == nil {
		return nil
	}
	ago, notDuration := input.ParseDuration(text)
	if notDuration != nil || ago < 0 {
		return fmt.Errorf("%w; or give a duration before now, such as 2h", err)
	}
	*p.at = time.Now().Add(-ago)
	return nil
}

func (p pastTime) String() string {
	if p.at == nil || p.at.IsZero() {
		return ""
	}
	return timeText(p.at.UnixMilli())
}

func (p pastTime) Type() string { return "time" }

// sinceTime is the value of --since in lists of what has happened. It is like pastTime, but a duration of 0 sets no
// bound.
type sinceTime struct{ pastTime }

func sinceFlag(at *time.Time) sinceTime { return sinceTime{pastTime{at}} }

func (s sinceTime) Set(text string) error {
	if d, err := input.ParseDuration(text); err == nil && d == 0 {
		*s.at = time.Time{}
		return nil
	}
	return s.pastTime.Set(text)
}

// noteReadTime says which instant a time stands for: a read at a whole second does not see that second's writes.
func (a *app) noteReadTime(r readTime) {
	if r.converted && !a.json {
		a.note(fmt.Sprintf("reading at %s, timestamp %d", timeText(proto.Timestamp(r.timestamp).Physical()), r.timestamp))
	}
}
