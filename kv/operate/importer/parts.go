package importer

import "slices"

// An export may be cut into parts between two messages that have the same time and author. reader.makeID counts from 1 in each
// file, so the second one then gets the id of the first. If their texts are equal too, as those of two photos are, nothing
// tells the next part from a file that overlaps. Only joined parts get the right ids, so the user must learn of the doubt.

const (
	// JoinHint says how to import an export that has several parts.
	JoinHint = "if the export has several parts, join them in their order, and import them as one file: " +
		"cat PART1 PART2 | vipkv import --file - --continue ..."
	// Once a message was skipped, the next ones of its author and second have got ids that the joined parts give to others.
	rejoinHint  = "if these are the joined parts, and one was imported alone before, import them into a new conversation"
	seamWarning = "the message counts as imported before, but may be a new one with the same time, author and text; " + JoinHint
)

// seams finds out whether a file with made ids meets a conversation's imported messages only in the seconds in which the
// conversation begins and ends in the file. shared.seams has its numbers for each conversation.
type seams struct {
	position    uint64 // of the last message that was seen
	first, last uint64 // the seconds of the first and of that message
	missing     uint64 // the number of messages that were not found
	found       uint64 // the number of seconds in which messages were found, up to seamsMax
	// The first message that was found in each of these seconds.
	seconds, lines [seamsMax]uint64
}

const (
	seamsMax   = 3 // three seconds prove an overlap
	seamsWords = 5 + 2*seamsMax
)

func seamsOf(w []uint64) seams {
	return seams{w[0], w[1], w[2], w[3], w[4], [seamsMax]uint64(w[5:]), [seamsMax]uint64(w[5+seamsMax:])}
}

func (c seams) words() []uint64 {
	return slices.Concat([]uint64{c.position, c.first, c.last, c.missing, c.found}, c.seconds[:], c.lines[:])
}

// overlaps reports whether the file repeats more of the conversation than a cut could explain.
func (c seams) overlaps() bool {
	return c.found > 1 && c.missing == 0 ||
		slices.ContainsFunc(c.seconds[:c.found], func(second uint64) bool { return second != c.first && second != c.last })
}

// noteSeams takes those of the pending messages that the stream lacks.
func (s *stream) noteSeams(missing []message) error {
	key, words := keyOf(s.tenant, s.name), make([]uint64, seamsWords)
	if _, err := s.shared.get(&s.shared.seams, key, words); err != nil {
		return err
	}
	c := seamsOf(words)
	c.missing += uint64(len(missing))
	for _, m := range s.pending {
		second := uint64(m.sentMs / 1000)
		if c.position == 0 {
			c.first = second
		}
		if m.position > c.position { // a batch may come again
			c.position, c.last = m.position, second
		}
		if len(missing) > 0 && missing[0].position == m.position {
			missing = missing[1:]
		} else if c.found < seamsMax && !slices.Contains(c.seconds[:c.found], second) {
			c.seconds[c.found], c.lines[c.found] = second, uint64(m.line)
			c.found++
		}
	}
	return s.shared.put(&s.shared.seams, key, c.words()...)
}

// warnOfSeams warns of the messages that may be new although they were found. In a file that repeats an earlier one, it spares
// the conversations without new messages. The workers must have ended. loaded is the number of messages of new tenants.
func (s *shared) warnOfSeams(file string, loaded uint64) error {
	found, missing, repeats := uint64(0), loaded, false
	err := s.seams.each(func(_ digest, words []uint64) error {
		c := seamsOf(words)
		found, missing, repeats = found+c.found, missing+c.missing, repeats || c.overlaps()
		return nil
	})
	if err != nil || found > 1 && missing == 0 {
		return err
	}
	var w Warning
	err = s.seams.each(func(_ digest, words []uint64) error {
		if c := seamsOf(words); !c.overlaps() && (c.missing > 0 || !repeats) {
			for _, line := range c.lines[:c.found] {
				w = s.warnings.add(file, int(line), seamWarning)
			}
		}
		return nil
	})
	if slices.Sort(w.Lines); w.Count > 0 && s.onWarning != nil { // s.warnings shares the lines
		s.onWarning(w)
	}
	return err
}
