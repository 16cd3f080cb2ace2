package scale_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/vipkv/vipkv/chaos/suite/scale"
)

// newOutside returns a function with which code in a bubble runs f outside, in real time. It must be called outside.
func newOutside(t *testing.T) (run func(func())) {
	work, done := make(chan func()), make(chan struct{})
	go func() {
		for f := range work {
			f()
			done <- struct{}{}
		}
	}()
	t.Cleanup(func() { close(work) })
	return func(f func()) {
		work <- f
		<-done
	}
}

// sample is a stack of a profile.
type sample struct {
	count     float64  // of the profiler's ticks, or of goroutines
	functions []string // from the innermost to the outermost
	labels    map[string]string
}

type profile []sample

// sum adds up the samples that match.
func (p profile) sum(matches func(sample) bool) (sum float64) {
	for _, s := range p {
		if matches(s) {
			sum += s.count
		}
	}
	return sum
}

const module = "github.com/vipkv/vipkv/"

// runs reports whether the stack has a function whose name, without the module, begins with one of the prefixes.
func (s sample) runs(prefixes ...string) bool {
	return slices.ContainsFunc(s.functions, func(name string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, module+prefix) })
	})
}

// storeLabel is the key of the label with which a store may name a goroutine. That label replaces scale.NodeLabel.
const storeLabel = "raftstore"

func (s sample) ofNode() bool { return s.labels[scale.NodeLabel] != "" || s.labels[storeLabel] != "" }

// storeJob names a goroutine of a store by its label, or else by its outermost function. It returns "" for other goroutines.
func (s sample) storeJob() string {
	if name := s.labels[storeLabel]; name != "" {
		return name
	}
	for _, name := range slices.Backward(s.functions) {
		if strings.HasPrefix(name, module+"raftstore.") {
			return strings.TrimPrefix(name, module)
		} else if strings.HasPrefix(name, module) {
			break
		}
	}
	return ""
}

// fields has the fields of a protobuf message by their numbers. A varint is in its encoded form, like a packed list of one.
type fields map[protowire.Number][][]byte

func parseFields(t *testing.T, b []byte) fields {
	all := fields{}
	for len(b) > 0 {
		number, kind, size := protowire.ConsumeField(b)
		must(t, protowire.ParseError(size))
		value := b[protowire.SizeTag(number):size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		all[number], b = append(all[number], value), b[size:]
	}
	return all
}

// numbers returns the integers of a field. It has a single 0 if the field is missing.
func (f fields) numbers(field protowire.Number) (all []uint64) {
	for b := slices.Concat(f[field]...); len(b) > 0; {
		n, size := protowire.ConsumeVarint(b)
		all, b = append(all, n), b[size:]
	}
	if all == nil {
		return []uint64{0}
	}
	return all
}

// parseProfile reads what runtime/pprof writes. The numbers of the fields are those of profile.proto in github.com/google/pprof.
func parseProfile(t *testing.T, compressed io.Reader) (p profile) {
	const samples, locations, functions, texts = 2, 4, 5, 6
	const id, functionName, locationLines, lineFunction = 1, 2, 4, 1
	const sampleLocations, sampleValues, sampleLabels, labelKey, labelText = 1, 2, 3, 1, 2
	top := parseFields(t, sure(io.ReadAll(sure(gzip.NewReader(compressed))(t)))(t))
	names, stacks := map[uint64]string{}, map[uint64][]string{}
	for _, b := range top[functions] {
		f := parseFields(t, b)
		names[f.numbers(id)[0]] = string(top[texts][f.numbers(functionName)[0]])
	}
	for _, b := range top[locations] {
		f := parseFields(t, b)
		at := f.numbers(id)[0]
		for _, line := range f[locationLines] {
			stacks[at] = append(stacks[at], names[parseFields(t, line).numbers(lineFunction)[0]])
		}
	}
	for _, b := range top[samples] {
		f := parseFields(t, b)
		s := sample{count: float64(f.numbers(sampleValues)[0]), labels: map[string]string{}}
		for _, at := range f.numbers(sampleLocations) {
			s.functions = append(s.functions, stacks[at]...)
		}
		for _, b := range f[sampleLabels] {
			label := parseFields(t, b)
			s.labels[string(top[texts][label.numbers(labelKey)[0]])] = string(top[texts][label.numbers(labelText)[0]])
		}
		p = append(p, s)
	}
	return p
}

// goroutines returns the stacks of all goroutines.
func goroutines(t *testing.T) profile {
	var out bytes.Buffer
	must(t, pprof.Lookup("goroutine").WriteTo(&out, 0))
	return parseProfile(t, &out)
}

func TestProfileHasStacksAndLabels(t *testing.T) {
	started, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	pprof.Do(t.Context(), pprof.Labels(scale.NodeLabel, "true"), func(context.Context) {
		for range 3 {
			go park(started, end)
			<-started
		}
	})
	if n := goroutines(t).sum(func(s sample) bool { return s.ofNode() && s.runs("chaos/suite/scale_test.park") }); n != 3 {
		t.Errorf("found %v of 3 goroutines", n)
	}
}

func park(started chan<- struct{}, end <-chan struct{}) {
	started <- struct{}{}
	<-end
}
