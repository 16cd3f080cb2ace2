package archive

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// segment is what consecutive manifests say, without the places of the frames. Most parts only continue their tenant's
// previous one, so its size follows the number of tenants and chains.
type segment struct {
	runs      []*Run
	stretches []*stretch // in the order of their heads in the manifests

	// Runs of the same cluster and list of tenants count as one job.
	jobs     map[string]int // their numbers
	runsOf   [][]int        // by job
	position []jobPosition  // by run
	latest   map[uint64]*stretch
}

// jobPosition says that a run is segment.runsOf[job][nth].
type jobPosition struct{ job, nth int }

// stretch is a part, its head, and the incremental parts that continue it in its job's next runs, its tail. The parts of
// the tail say nothing new about the tenant.
type stretch struct {
	Head      *Part `json:"head"`  // without frames
	First     int   `json:"first"` // the head's run, as an index in segment.runs
	Last      int   `json:"last"`  // the last part's
	HeadBytes int64 `json:"head_bytes"`
	TailBytes int64 `json:"tail_bytes"`
	// Done is a copy of a detached head's mark; nil: unknown.
	Done *checkpoint `json:"done,omitempty"`
}

func newSegment() *segment { return &segment{jobs: map[string]int{}, latest: map[uint64]*stretch{}} }

func (s *segment) addRun(r *Run) {
	key := fmt.Sprintf("%q %q", r.Cluster, r.Only)
	job, known := s.jobs[key]
	if !known {
		job = len(s.runsOf)
		s.jobs[key], s.runsOf = job, append(s.runsOf, nil)
	}
	s.position = append(s.position, jobPosition{job, len(s.runsOf[job])})
	s.runsOf[job] = append(s.runsOf[job], len(s.runs))
	s.runs = append(s.runs, r)
}

// addManifest appends the next run. It takes the manifest over.
func (s *segment) addManifest(m *Manifest) {
	run := len(s.runs)
	s.addRun(m.Run)
	for _, p := range m.Parts {
		s.addStretch(&stretch{Head: p, First: run, Last: run, HeadBytes: p.Bytes()})
		p.Frames, p.Rows, p.StartsSum = nil, 0, 0
	}
}

// addSegment appends the next runs. It takes their segment over.
func (s *segment) addSegment(next *segment) {
	offset := len(s.runs)
	for _, r := range next.runs {
		s.addRun(r)
	}
	for _, st := range next.stretches {
		st.First, st.Last = st.First+offset, st.Last+offset
		s.addStretch(st)
	}
}

func (s *segment) addStretch(next *stretch) {
	if st := s.latest[next.Head.Domain]; st != nil && s.continues(next, st) {
		st.Last, st.TailBytes = next.Last, st.TailBytes+next.HeadBytes+next.TailBytes
		return
	}
	s.latest[next.Head.Domain], s.stretches = next, append(s.stretches, next)
}

// continues reports whether next can join the tail of st.
func (s *segment) continues(next, st *stretch) bool {
	end := s.position[st.Last]
	return next.Head.From == s.runs[st.Last].To && s.position[next.First] == jobPosition{end.job, end.nth + 1} &&
		reflect.DeepEqual(st.Head.traits(), next.Head.traits())
}

// traits returns what a part must share with the parts in its tail. It clears the fields that may differ, so that a field
// that is added to Part is compared.
func (p *Part) traits() *Part {
	t := *p
	if p.From == 0 {
		t.Sources, t.SourceAt, t.SourceName = nil, 0, ""
	}
	t.Run, t.From, t.To, t.Rows, t.Frames, t.indexedBytes, t.OldestKey = nil, 0, 0, 0, nil, 0, 0
	t.Conversations, t.OriginalTimes, t.Annotations, t.StartsSum = false, false, false, 0
	return &t
}

// tail returns the runs of a stretch's tail.
func (s *segment) tail(st *stretch) []int {
	first, last := s.position[st.First], s.position[st.Last]
	return s.runsOf[first.job][first.nth+1 : last.nth+1]
}

// tailPart returns a stretch's part in a run, or nil if its tail has none there. The last part has the size of the whole tail.
func (s *segment) tailPart(st *stretch, run int) *Part {
	at := s.position[run]
	if run <= st.First || run > st.Last || at.job != s.position[st.First].job {
		return nil
	}
	p := st.Head.traits()
	p.Run, p.From, p.To = s.runs[run], s.runs[s.runsOf[at.job][at.nth-1]].To, s.runs[run].To
	if run == st.Last {
		p.indexedBytes = st.TailBytes
	}
	return p
}

// end returns the timestamp of a stretch's last part.
func (s *segment) end(st *stretch) proto.Timestamp { return s.runs[st.Last].To }

func (s *segment) fullCount() int {
	return len(slices.DeleteFunc(slices.Clone(s.stretches), func(st *stretch) bool { return st.Head.From != 0 }))
}

func (s *segment) heads() (parts []*Part) {
	for _, st := range s.stretches {
		parts = append(parts, st.Head)
	}
	return parts
}
