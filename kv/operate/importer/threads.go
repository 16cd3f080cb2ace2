package importer

import (
	"context"

	"github.com/vipkv/vipkv/proto/version"
)

// This file makes threads of Slack's replies. An export names a root by its client id, and a label by its number. No comparison
// with a stream looks at labels, so a reply that was imported without one counts as found, and stays as it is.

const noRootWarning = "the message replies to one that the conversation lacks, and is imported outside its thread"

// thread says how a message belongs to a thread.
type thread struct {
	isRoot    bool   // the export says that it has replies
	root      string // the client id of the message to which it replies, or empty
	broadcast bool   // the reply was also sent to the channel
	rootSeq   uint64 // the number of the root's record, once it is known
}

// checkThreads makes a reply an ordinary message if the cluster is too old for threads.
func (im *importer) checkThreads(ctx context.Context, m *message, warn func(message, string)) error {
	if im.Admin == nil || m.thread.root == "" || m.members != nil {
		return nil
	}
	current, err := im.currentVersion(ctx)
	if err == nil && current != 0 && version.Of(current) < version.Threads {
		warn(*m, "the cluster stores threads only after its upgrade (vipkv upgrade finish), so the reply becomes an ordinary message")
		m.thread = thread{}
	}
	return err
}

// noteRoot remembers the number of a message's record if replies may follow.
func (s *stream) noteRoot(m message, seq uint64) error {
	if !m.thread.isRoot {
		return nil
	}
	return s.shared.put(&s.shared.roots, keyOf(s.tenant, s.name, m.clientID), seq)
}

// findRoots sets thread.rootSeq of the pending messages, for an append that follows s.lastSeq.
func (s *stream) findRoots() error {
	pending := map[string]uint64{}
	for i := range s.pending {
		m := &s.pending[i]
		if m.thread.isRoot {
			pending[m.clientID] = s.lastSeq + 1 + uint64(i)
		}
		if m.thread.root == "" {
			continue
		}
		seq, err := pending[m.thread.root], error(nil)
		if seq == 0 {
			if seq, err = s.storedRoot(m.thread.root); err != nil {
				return err
			}
		}
		if m.thread.rootSeq = seq; seq == 0 {
			s.shared.warn(*m, noRootWarning)
			m.thread.root = "" // a retry must not warn again
		}
	}
	return nil
}

// storedRoot returns the number of a root that the stream has, or 0.
func (s *stream) storedRoot(clientID string) (uint64, error) {
	var seq [1]uint64
	found, err := s.shared.get(&s.shared.roots, keyOf(s.tenant, s.name, clientID), seq[:])
	if err != nil || found || !s.cfg.Continue {
		return seq[0], err
	}
	e, _, err := s.lookUp(s.indexKey(clientID, 0)) // it may be from an earlier export
	return e.seq, err
}

// stagedRoots numbers the roots for the loader. An export has one tenant, and passes on the messages of a chat together.
type stagedRoots struct {
	conversation string
	seq          uint64 // of its last message
	seqs         digestTable
}

// add takes each message, and sets its thread.rootSeq.
func (r *stagedRoots) add(t *route, m *message) error {
	if m.conversation != r.conversation {
		r.conversation, r.seq = m.conversation, 0
		r.seqs.close()
	}
	if r.seq++; m.thread.isRoot {
		return r.seqs.put(keyOf(m.clientID), r.seq)
	} else if m.thread.root == "" {
		return nil
	}
	var seq [1]uint64
	found, err := r.seqs.get(keyOf(m.thread.root), seq[:])
	if m.thread.rootSeq = seq[0]; err == nil && !found {
		t.warn(*m, noRootWarning)
	}
	return err
}
