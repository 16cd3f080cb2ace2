package input

import (
	"fmt"
	"time"
)

// Flag is the value of a command-line flag. It implements the Value interfaces of the packages flag and pflag. What the
// variable holds when the flag is registered is its default:
//
//	ttl := time.Hour
//	flags.Var(input.DurationFlag(&ttl), "ttl", "time after which the key expires")
type Flag[T comparable] struct {
	target *T
	kind   string
	parse  func(string) (T, error)
	format func(T) string
}

// Set parses text into the flag's variable.
func (f *Flag[T]) Set(text string) error {
	v, err := f.parse(text)
	if err == nil {
		*f.target = v
	}
	return err
}

// String formats the variable. The zero value is "0", for which help texts show no default.
func (f *Flag[T]) String() string {
	var zero T
	if f.target == nil || *f.target == zero {
		return "0"
	}
	return f.format(*f.target)
}

// Type names the kind of value in help texts.
func (f *Flag[T]) Type() string { return f.kind }

// DurationFlag returns a flag that ParseDuration reads.
func DurationFlag(p *time.Duration) *Flag[time.Duration] {
	return &Flag[time.Duration]{p, "duration", ParseDuration, FormatDuration}
}

// SizeFlag returns a flag that ParseSize reads.
func SizeFlag[T Integer](p *T) *Flag[T] {
	parse := func(text string) (T, error) {
		n, err := ParseSize(text)
		if err == nil && (T(n) < 0 || uint64(T(n)) != n) {
			err = fmt.Errorf("%q is too large", text)
		}
		return T(n), err
	}
	return &Flag[T]{p, "size", parse, func(n T) string { return FormatSize(uint64(n)) }}
}

// TimestampFlag returns a flag that ParseTimestamp reads.
func TimestampFlag(p *uint64) *Flag[uint64] {
	return &Flag[uint64]{p, "time", ParseTimestamp, func(n uint64) string { return fmt.Sprint(n) }}
}
