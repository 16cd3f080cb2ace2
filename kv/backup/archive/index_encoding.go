package archive

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
)

// storedSegmentBytesMax bounds the object of a segment, and segmentBytesMax what a reader inflates.
const storedSegmentBytesMax, segmentBytesMax = 32 << 20, 256 << 20

// segmentLine is one line of a stored segment. The runs come first.
type segmentLine struct {
	Run *Run `json:"run,omitempty"`
	// Like is how many runs ago the same job had the same Only and Omitted, which Run then lacks. Either may name thousands
	// of tenants.
	Like    int      `json:"like,omitempty"`
	Stretch *stretch `json:"stretch,omitempty"`
}

func (s *segment) encode() ([]byte, error) {
	var lines []segmentLine
	for i, r := range s.runs {
		line := segmentLine{Run: new(*r)}
		if at := s.position[i]; at.nth > 0 {
			if previous := s.runsOf[at.job][at.nth-1]; slices.Equal(s.runs[previous].Omitted, r.Omitted) {
				line.Like, line.Run.Only, line.Run.Omitted = i-previous, nil, nil
			}
		}
		lines = append(lines, line)
	}
	for _, st := range s.stretches {
		lines = append(lines, segmentLine{Stretch: st})
	}
	var body bytes.Buffer
	packer := gzip.NewWriter(&body)
	encoder := json.NewEncoder(packer)
	for _, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return nil, err
		}
	}
	err := packer.Close()
	return withHeader(body.Bytes()), err
}

// parseSegment is the inverse of segment.encode.
func parseSegment(content []byte) (*segment, error) {
	body, err := checkHeader(content)
	if err != nil {
		return nil, err
	}
	text, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return parseSegmentLines(text)
}

func parseSegmentLines(text io.Reader) (*segment, error) {
	limited := &io.LimitedReader{R: text, N: segmentBytesMax}
	s, decoder := newSegment(), json.NewDecoder(limited)
	for {
		var line segmentLine
		switch err := decoder.Decode(&line); {
		case errors.Is(err, io.EOF) && limited.N > 0:
			return s, nil
		case err != nil:
			return nil, err
		case !s.parseRun(line) && !s.parseStretch(line.Stretch):
			return nil, fmt.Errorf("%w: a line contradicts the earlier ones", ErrDamaged)
		}
	}
}

// parseRun adds the run of a line. It returns false if there is no valid one.
func (s *segment) parseRun(line segmentLine) bool {
	r, n := line.Run, len(s.runs)
	if r == nil || line.Like < 0 || line.Like > n || n > 0 && r.To <= s.runs[n-1].To {
		return false
	}
	if line.Like > 0 {
		r.Only, r.Omitted = s.runs[n-line.Like].Only, s.runs[n-line.Like].Omitted
	}
	r.Omitted, r.indexed = slices.Clip(r.Omitted), true // runs share the list, and a catalog appends to it
	s.addRun(r)
	return true
}

// parseStretch adds a stretch, which may be nil. It returns false unless the stretch is valid.
func (s *segment) parseStretch(st *stretch) bool {
	if st == nil || st.Head == nil || st.First < 0 || st.First > st.Last || st.Last >= len(s.runs) {
		return false
	}
	p, previous := st.Head, s.latest[st.Head.Domain]
	p.Run, p.To, p.indexedBytes = s.runs[st.First], s.runs[st.First].To, st.HeadBytes
	switch n := len(s.stretches); {
	case n > 0 && st.First < s.stretches[n-1].First, previous != nil && st.First < previous.Last,
		s.position[st.First].job != s.position[st.Last].job,
		p.From >= p.To, p.Awaits > p.From, len(p.Frames) > 0,
		p.Detached && (p.From != 0 || st.First != st.Last),
		st.Done != nil && (!p.Detached || !st.Done.describes(p.FullID())):
		return false
	}
	s.latest[p.Domain], s.stretches = st, append(s.stretches, st)
	return true
}
