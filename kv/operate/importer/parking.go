package importer

import (
	"fmt"
	"time"
)

// A file may have millions of conversations, in any order. So a worker parks the streams without pending messages when it has
// too many: it moves the few numbers that a later message needs to shared.parked.

// streamsMax is the number of streams that all workers together have in memory, besides those with pending messages.
const streamsMax = 16 << 10

// The words of a parked stream after those of stream.numbers.
const (
	parkedKeep  = iota + 14
	parkedDoubt // the line of a message that checkDoubt would refuse, or 0
	parkedAligned
	parkedVerified
	parkedInOrder
	parkedDeleted
	parkedWords
)

func (s *stream) numbers() [parkedKeep]*uint64 {
	return [...]*uint64{&s.position, &s.lastSeq, &s.floorSeq, &s.epoch, &s.offset, &s.indexed, &s.oldestMs,
		&s.found.position, &s.found.seq, &s.messageSeq, &s.otherSeq, &s.appendedFrom, &s.newestMs, &s.firstSecond}
}

func (s *stream) flags() [parkedWords - parkedAligned]*bool {
	return [...]*bool{&s.aligned, &s.verified, &s.inOrder, &s.deleted}
}

// park stores a stream that has no pending messages.
func (s *stream) park() error {
	var words [parkedWords]uint64
	for i, n := range s.numbers() {
		words[i] = *n
	}
	for i, flag := range s.flags() {
		if *flag {
			words[parkedAligned+i] = 1
		}
	}
	if words[parkedKeep] = uint64(s.keep); s.checkDoubt() != nil {
		words[parkedDoubt] = uint64(s.doubtLine)
	}
	return s.shared.put(&s.shared.parked, keyOf(s.tenant, s.name), words[:]...)
}

// unpark restores a new stream if it was parked before, and reports whether it was.
func (s *stream) unpark() (bool, error) {
	var words [parkedWords]uint64
	if found, err := s.shared.get(&s.shared.parked, keyOf(s.tenant, s.name), words[:]); err != nil || !found {
		return false, err
	}
	for i, n := range s.numbers() {
		*n = words[i]
	}
	for i, flag := range s.flags() {
		*flag = words[parkedAligned+i] != 0
	}
	s.headRead, s.keep = true, time.Duration(words[parkedKeep])
	if s.doubtLine = int(words[parkedDoubt]); s.doubtLine == 0 {
		return true, nil
	}
	s.doubt, words[parkedDoubt] = parkedDoubtError(s.doubtLine), 0 // the stream answers for it again
	return true, s.shared.put(&s.shared.parked, keyOf(s.tenant, s.name), words[:]...)
}

// checkParked is checkDoubt for all parked streams. The workers must have ended.
func (s *shared) checkParked() error {
	return s.parked.each(func(_ digest, words []uint64) error {
		if line := words[parkedDoubt]; line != 0 {
			return parkedDoubtError(int(line))
		}
		return nil
	})
}

func parkedDoubtError(line int) error {
	return &Error{Mismatch, fmt.Sprintf("line %d: the message's record was truncated, replaced or redacted, "+
		"so it is unknown whether it was this message", line), assumeHint}
}
