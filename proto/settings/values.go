package settings

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

// textBytesMax bounds the text of a name or a value.
const textBytesMax = 100

// value says where a setting is in Values, and how it is written.
type value struct {
	get      func(*Values) int64
	set      func(*Values, int64)
	parse    func(string) (int64, error)
	format   func(int64) string
	min, max int64

	names func(*Values) *Names // for a list, in place of the other fields
}

// text returns the value in its usual spelling.
func (x value) text(v *Values) string {
	if x.names != nil {
		return x.names(v).String()
	}
	return x.format(x.get(v))
}

func number[T ~int | ~int64 | ~uint64](
	field func(*Values) *T, low, high T, parse func(string) (int64, error), format func(int64) string,
) value {
	return value{min: int64(low), max: int64(high), parse: parse, format: format,
		get: func(v *Values) int64 { return int64(*field(v)) },
		set: func(v *Values, n int64) { *field(v) = T(n) }}
}

func count(field func(*Values) *int, low, high int) value {
	return number(field, low, high, input.ParseInt[int64], func(n int64) string { return strconv.FormatInt(n, 10) })
}

// oneOf is a count that takes only the allowed values, which are in ascending order. That also binds a pin.
func oneOf(field func(*Values) *int, allowed ...int) value {
	v := count(field, allowed[0], 0)
	v.parse = func(text string) (int64, error) {
		n, err := input.ParseInt[int64](text)
		if err == nil && !slices.Contains(allowed, int(n)) {
			return 0, fmt.Errorf("want one of %v, have %q", allowed, text)
		}
		return n, err
	}
	return v
}

func size[T int64 | uint64](field func(*Values) *T, low, high T) value {
	parse := func(text string) (int64, error) {
		n, err := input.ParseSize(text)
		return int64(n), err
	}
	return number(field, low, high, parse, func(n int64) string { return input.FormatSize(uint64(n)) })
}

func duration(field func(*Values) *time.Duration, low, high time.Duration) value {
	parse := func(text string) (int64, error) {
		d, err := input.ParseDuration(text)
		return int64(d), err
	}
	return number(field, low, high, parse, func(n int64) string { return input.FormatDuration(time.Duration(n)) })
}

// Switch is the value of a setting that turns a feature on or off.
type Switch int

// The values of a Switch. With Auto, the feature decides.
const (
	Auto Switch = iota
	Off
	On
)

func toggle(field func(*Values) *Switch) value {
	words := []string{Auto: "auto", Off: "off", On: "on"}
	parse := func(text string) (int64, error) {
		if i := slices.Index(words, text); i >= 0 {
			return int64(i), nil
		}
		return 0, fmt.Errorf("want on, off or auto, have %q", text)
	}
	return number(field, Auto, On, parse, func(n int64) string { return words[n] })
}

// Find returns the setting with this name.
func Find(name string) (Setting, error) {
	var names []string
	for _, s := range Table() {
		if s.Name == name {
			return s, nil
		}
		names = append(names, s.Name)
	}
	return Setting{}, fmt.Errorf("unknown setting %.*q; the settings are %s", textBytesMax, name, strings.Join(names, ", "))
}

// read parses a value and checks its minimum.
func (s Setting) read(text string) (int64, error) {
	if len(text) > textBytesMax {
		return 0, fmt.Errorf("setting %s: the value has more than %d bytes", s.Name, textBytesMax)
	}
	n, err := s.parse(text)
	if err != nil {
		return 0, fmt.Errorf("setting %s: %w", s.Name, err)
	}
	if n < s.min {
		return 0, fmt.Errorf("setting %s: want at least %s, have %q", s.Name, s.format(s.min), text)
	}
	return n, nil
}

// ForCluster checks a value that is to apply to all nodes, and returns its usual spelling.
func (s Setting) ForCluster(text string) (string, error) {
	if s.Effect == Own {
		return "", fmt.Errorf("setting %s is each node's own: give it to vipkv start --set", s.Name)
	}
	if s.names != nil {
		var v Values
		if err := s.setNames(&v, text); err != nil {
			return "", err
		}
		return s.text(&v), nil
	}
	n, err := s.read(text)
	if err != nil {
		return "", err
	}
	if s.max != 0 && n > s.max {
		return "", fmt.Errorf("setting %s: want at most %s, have %q", s.Name, s.format(s.max), text)
	}
	return s.format(n), nil
}

// Default returns the default value as text. It is "auto" if each node derives the value from its machine.
func (s Setting) Default() string {
	defaults := Defaults()
	if s.names != nil || s.get(&defaults) >= s.min {
		return s.text(&defaults)
	}
	return "auto"
}

// Set changes one of a node's own values.
func (v *Values) Set(name, text string) error {
	s, err := Find(name)
	if err != nil {
		return err
	}
	if s.names != nil {
		return s.setNames(v, text)
	}
	n, err := s.read(text)
	if err == nil {
		s.set(v, n)
	}
	return err
}

// Pins returns, as text by name, the values that differ from their defaults, and those of the named settings.
func (v Values) Pins(named []string) map[string]string {
	pins, defaults := map[string]string{}, Defaults()
	for _, s := range Table() {
		if s.text(&v) != s.text(&defaults) || slices.Contains(named, s.Name) {
			pins[s.Name] = s.text(&v)
		}
	}
	return pins
}

// StartedWith returns, as text by name, the values that need a restart and differ from their defaults.
func (v Values) StartedWith() map[string]string {
	texts := v.Pins(nil)
	for _, s := range Table() {
		if s.Effect != Restart {
			delete(texts, s.Name)
		}
	}
	return texts
}

// InUse is the reverse of StartedWith: it returns the values of all settings that need a restart.
func InUse(startedWith map[string]string) map[string]string {
	texts := map[string]string{}
	for _, s := range Table() {
		if text, ok := startedWith[s.Name]; ok {
			texts[s.Name] = text
		} else if s.Effect == Restart {
			texts[s.Name] = s.Default()
		}
	}
	return texts
}

// Resolve applies layers of values over the defaults, so that the last one wins, and validates the result. It skips
// unknown names, which the pins of a node with a newer binary may have.
func Resolve(layers ...map[string]string) (Values, error) {
	v := Defaults()
	for _, s := range Table() {
		for _, layer := range layers {
			text, ok := layer[s.Name]
			if !ok {
				continue
			}
			if s.names != nil {
				if err := s.setNames(&v, text); err != nil {
					return v, err
				}
				continue
			}
			n, err := s.parse(text)
			if err != nil {
				return v, fmt.Errorf("setting %s: %w", s.Name, err)
			}
			s.set(&v, n)
		}
	}
	return v, v.Validate()
}
