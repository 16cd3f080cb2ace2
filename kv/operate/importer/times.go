package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// This file checks original times against the streams. check.go checks them within the file.

const retentionWarning = "the message is older than the retention of its stream, which deletes it within an hour; " +
	"to keep it, raise the retention (vipkv tenant retain, vipkv stream retain)"

// checkCluster fails if the cluster says that it is too old for a message's sender or original time. So a dry run shows that,
// and an import stops before it creates a tenant. A message of JSON or CSV that needs only a sender loses it instead.
func (im *importer) checkCluster(ctx context.Context, m *message) error {
	if im.Admin == nil || !m.needsImport() {
		return nil
	}
	current, err := im.currentVersion(ctx)
	if err != nil {
		return err
	}
	switch err := version.Fixed(version.Of(current)).Require(version.Push, "importing records with senders or original times"); {
	case err == nil:
	case m.timeMs == 0 && !m.mayChange:
		im.shared.warn(*m, "the cluster is too old to store the message's sender; "+notErasable)
		m.sender = ""
	case current != 0: // otherwise it does not say, so the first append decides
		return &Error{Mismatch, err.Error(), "import again after the upgrade"}
	}
	return nil
}

// currentVersion returns the cluster's version, or 0 if the cluster does not say. It asks once.
func (im *importer) currentVersion(ctx context.Context) (uint32, error) {
	if im.status == nil {
		s, err := im.Admin.Admin().Status(ctx)
		if err != nil {
			return 0, fmt.Errorf("ask for the cluster's version: %w", err)
		}
		im.status = s
	}
	return cmp.Or(im.clusterVersion, im.status.ClusterVersion), nil
}

// checkTimes fails if the stream has a record that is newer than the first pending message (I5). It reads that record only
// before the first append, and after a conflict. It first drops the older messages of which the export has only an edit.
func (s *stream) checkTimes(ctx context.Context) error {
	m := s.pending[0]
	if m.timeMs == 0 || s.inOrder || s.cl == nil || s.floorSeq > s.lastSeq {
		s.inOrder = true
		return nil
	}
	// A later record may be this very message, from another import. The append then conflicts, and flush settles again.
	page, err := s.cl.Read(ctx, s.name, client.ReadOptions{Before: s.lastSeq + 1, Reverse: true, Limit: 1})
	if err != nil {
		return s.wrapError(err)
	}
	tooOld := func(m message) bool { return len(page.Records) > 0 && page.Records[0].Time().UnixMilli() > m.timeMs }
	for ; s.cfg.Continue && m.fromEdit && tooOld(m); m = s.pending[0] {
		s.shared.warn(m, "the edit of a message from before the imported history is left out")
		s.messages, s.pendingBytes = s.messages-1, s.pendingBytes-len(m.body)
		if s.pending = slices.Delete(s.pending, 0, 1); len(s.pending) == 0 {
			return nil
		}
	}
	if tooOld(m) {
		return &Error{Mismatch, fmt.Sprintf("%s: the message is from %s, but the stream has a newer record, from %s", s.where(m),
			timeText(time.UnixMilli(m.timeMs)), timeText(page.Records[0].Time())),
			"times cannot go backwards in a stream; import into a new one, or give --times import"}
	}
	s.inOrder = true
	return nil
}

// warnOfRetention warns of the pending messages that the stream's retention will delete. It precedes their append.
func (s *stream) warnOfRetention() {
	for _, m := range s.pending {
		if m.timeMs != 0 && s.keep != 0 && time.Since(time.UnixMilli(m.timeMs)) > s.keep {
			s.shared.warn(m, retentionWarning)
		}
	}
}
