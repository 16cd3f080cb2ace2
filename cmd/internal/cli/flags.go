package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
)

// UseInputParsers makes package input read the standard flags of a command and of all its subcommands. So no duration
// refuses days, and no integer is octal, however a command registers its flags.
func UseInputParsers(c *cobra.Command) {
	UseInputParsersIn(c.Flags())
	UseInputParsersIn(c.PersistentFlags())
	for _, sub := range c.Commands() {
		UseInputParsers(sub)
	}
}

// UseInputParsersIn does the same for one set of flags.
func UseInputParsersIn(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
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
	})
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
		v, err := parse(Unquoted(text))
		return fmt.Sprint(v), err
	}
}

// Unquoted removes the double quotes in which jq prints a string such as version_text.
func Unquoted(text string) string {
	if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		return text[1 : len(text)-1]
	}
	return text
}

// ReadTime is the value of a flag that gives the timestamp of a read.
type ReadTime struct {
	Timestamp uint64
	Converted bool // the user gave a time
}

func (r *ReadTime) Set(text string) (err error) {
	r.Timestamp, err = input.ParseTimestamp(Unquoted(text))
	r.Converted = r.Timestamp != 0 && !strings.Contains(text, r.String())
	return err
}

func (r *ReadTime) String() string { return U64(r.Timestamp) }
func (r *ReadTime) Type() string   { return "time" }

// PastTime is the value of a flag that gives a time, or a duration before now.
type PastTime struct{ At *time.Time }

func (p PastTime) Set(text string) (err error) {
	if *p.At, err = input.ParseTime(Unquoted(text)); err == nil {
		return nil
	}
	ago, notDuration := input.ParseDuration(text)
	if notDuration != nil || ago < 0 {
		return fmt.Errorf("%w; or give a duration before now, such as 2h", err)
	}
	*p.At = time.Now().Add(-ago)
	return nil
}

func (p PastTime) String() string {
	if p.At == nil || p.At.IsZero() {
		return ""
	}
	return TimeText(p.At.UnixMilli())
}

func (p PastTime) Type() string { return "time" }

// SinceTime is the value of --since in lists of what has happened. It is like PastTime, but a duration of 0 sets no
// bound.
type SinceTime struct{ PastTime }

func SinceFlag(at *time.Time) SinceTime { return SinceTime{PastTime{at}} }

func (s SinceTime) Set(text string) error {
	if d, err := input.ParseDuration(text); err == nil && d == 0 {
		*s.At = time.Time{}
		return nil
	}
	return s.PastTime.Set(text)
}

// NoteReadTime says which instant a time stands for: a read at a whole second does not see that second's writes.
func (a *App) NoteReadTime(r ReadTime) {
	if r.Converted && !a.JSON {
		a.Note(fmt.Sprintf("reading at %s, timestamp %d", TimeText(proto.Timestamp(r.Timestamp).Physical()), r.Timestamp))
	}
}
