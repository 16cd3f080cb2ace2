package importer

import "sync"

// shared is what all workers use. It keeps in tables what would otherwise grow with the file (I4).
type shared struct {
	onWarning func(Warning) // Config.OnWarning

	mu       sync.Mutex // guards the rest; held during the reads and writes of temporary files
	warnings warnings
	parked   digestTable // the streams that no worker has in memory; see parking.go
	seams    digestTable // with Config.MakeIDs: the seams of each conversation
	index    digestTable // with Config.Continue: the records by stream and client id; see stream.indexKey
	erased   digestTable // the senders whose records were erased, by stream; see stream.noteErased
	roots    digestTable // the numbers of the roots of threads, by stream and client id
	example  Example

	reaches    digestTable // by stream; see reach.go
	reachNames nameLists

	// By stream: the senders of the messages that this run appends to an existing one, and with Config.Continue those of the
	// records that no import has appended.
	newSenders, liveSenders         digestTable
	keptOut, left, removed, deleted Memberships // see Summary
}

func (s *shared) warn(m message, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.warnings.add(m.file, m.line, text); w.Count == 1 && s.onWarning != nil {
		s.onWarning(w)
	}
}

// addWarnings adds those that were collected elsewhere.
func (s *shared) addWarnings(others warnings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range others {
		for i := range other.Count {
			at, file := min(i, len(other.Lines)-1), "" // the places after those that it has are only counted
			if len(other.Files) > at {
				file = other.Files[at]
			}
			s.warnings.add(file, other.Lines[at], other.Text)
		}
	}
}

// get is digestTable.get for one of the shared tables.
func (s *shared) get(t *digestTable, key digest, words []uint64) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return t.get(key, words)
}

// put is digestTable.put for one of the shared tables.
func (s *shared) put(t *digestTable, key digest, words ...uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return t.put(key, words...)
}

// close frees the tables. The workers must have ended.
func (s *shared) close() {
	s.parked.close()
	s.seams.close()
	s.index.close()
	s.reaches.close()
	s.reachNames.close()
	s.erased.close()
	s.roots.close()
	s.newSenders.close()
	s.liveSenders.close()
}
