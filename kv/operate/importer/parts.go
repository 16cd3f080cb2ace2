package importer

import (
	"slices"
	"sync"
)

// An export may be cut into parts between two messages that have the same time and author. reader.makeID counts from 1 in each
// file, so the second one then gets the id of the first. If their texts are equal too, as those of two photos are, nothing
// tells the next part from a file that overlaps. Only joined parts get the right ids, so the user must learn of the doubt.

const (
	// JoinHint says how to import an export that has several parts.
	JoinHint = "if the export has several parts, join them in their order, and import them as one file: " +
		"cat PART1 PART2 | vipkv import --file - --continue ..."
	seamWarning = "the message counts as imported before, but may be a new one with the same time, author and text; " + JoinHint
)

// seams finds out whether a file with made ids meets the imported messages only in the seconds in which it begins and ends.
type seams struct {
	// Only the reader sets these: the seconds of the first and the last message that it has passed on.
	begun       bool
	first, last int64

	mu         sync.Mutex
	found      []seam // the first message that was found in each second; three prove an overlap
	anyMissing bool   // a message was not found
}

type seam struct {
	second int64
	file   string
	line   int
}

func (s *seams) pass(m message) {
	if s.last = m.sentMs / 1000; !s.begun {
		s.begun, s.first = true, s.last
	}
}

// noteFound takes the messages of a batch, and those of them that the stream lacks.
func (s *seams) noteFound(batch, missing []message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.anyMissing = s.anyMissing || len(missing) > 0
	for _, m := range batch {
		if len(missing) > 0 && missing[0].position == m.position {
			missing = missing[1:]
		} else if len(s.found) < 3 && !slices.ContainsFunc(s.found, func(f seam) bool { return f.second == m.sentMs/1000 }) {
			s.found = append(s.found, seam{m.sentMs / 1000, m.file, m.line})
		}
	}
}

// warnOfSeams warns of the messages that may be new although they were found. The reader and the workers must have ended.
func (s *shared) warnOfSeams() {
	if slices.ContainsFunc(s.seams.found, func(f seam) bool { return f.second != s.seams.first && f.second != s.seams.last }) ||
		len(s.seams.found) == 2 && !s.seams.anyMissing {
		return
	}
	var w Warning
	for _, f := range s.seams.found {
		w = s.warnings.add(f.file, f.line, seamWarning)
	}
	if w.Count > 0 && s.onWarning != nil {
		s.onWarning(w)
	}
}
