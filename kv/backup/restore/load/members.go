package load

import (
	"bytes"
	"context"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Member loads a member of the stream that Head has just ended. The members must be ordered by user.
func (l *Loader) Member(stream []byte, m *vipkvpb.Member) error {
	if l.open != nil || l.ended == nil || !bytes.Equal(l.ended.Name, stream) {
		return fmt.Errorf("stream %q: a member does not follow its head", stream)
	}
	if err := l.requireConversations(); err != nil {
		return err
	}
	// Calls may overtake each other, so each part with members has the head.
	if n := len(l.pending.Streams); n == 0 || l.pending.Streams[n-1] != l.ended {
		l.ended = &vipkvpb.LoadedStream{Name: stream, Head: l.ended.Head}
		l.pending.Streams = append(l.pending.Streams, l.ended)
	}
	l.ended.Members = append(l.ended.Members, m)
	l.counts.Members++
	return l.added(len(m.User)+len(m.Data), 2*len(stream)+len(m.User)+rowOverhead)
}

// checkConversations fails if the cluster cannot store members and senders. An older node would drop them silently.
func checkConversations(ctx context.Context, admin *client.Admin) error {
	u, err := admin.UpgradeStatus(ctx)
	if err != nil {
		return fmt.Errorf("ask whether the cluster can store conversations: %w", err)
	}
	return version.Fixed(version.Of(u.Version)).Require(version.Members, "loading a conversation")
}
