package export

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// membersPage is the largest page of Conversations.Members.
const membersPage = 1000

// versionFor returns the version that the file of a tenant needs.
func versionFor(ctx context.Context, cl *client.Client) (int, error) {
	version := VersionPlain
	for s, err := range cl.Streams(ctx, "") {
		if err != nil {
			return 0, fmt.Errorf("list the streams: %w", err)
		}
		switch {
		case s.Head.Annotated:
			return VersionAnnotations, nil
		case s.Head.OriginalTimes:
			version = VersionOriginalTimes
		case s.Head.Members > 0:
			version = max(version, VersionConversations)
		}
	}
	return version, nil
}

// copyMembers copies the present members of the stream whose head has been copied. first may be their first page.
func copyMembers(ctx context.Context, cl *client.Client, name string, head client.Head, first *client.MembersPage, sink Sink) error {
	for o := (&client.MembersOptions{Limit: membersPage, States: true}); o != nil && head.Members > 0; {
		page, err := orRead(&first, func() (client.MembersPage, error) { return cl.MembersPage(ctx, name, *o) })
		if err != nil {
			return fmt.Errorf("list the members: %w", err)
		}
		if len(page.Members) > 0 && !bytes.Equal(page.Head.Epoch, head.Epoch) {
			return errors.New("it was deleted and made again while it was read: export again")
		}
		for _, m := range page.Members {
			row := &vipkvpb.Member{User: m.User, FirstSeq: min(m.FirstSeq, head.LastSeq+1), ReadOnly: m.ReadOnly, Data: m.Data,
				ReadSeq: min(m.ReadSeq, head.LastSeq), Version: m.Version, State: stateUpTo(m.State, head.LastSeq)}
			if err := sink.Member([]byte(name), row); err != nil {
				return err
			}
		}
		o = page.Next
	}
	return nil
}

// Member implements Sink.
func (w *Writer) Member(stream []byte, m *vipkvpb.Member) error {
	r := row{Type: "member", User: m.User, Version: m.Version, FirstSeq: count(m.FirstSeq), ReadSeq: count(m.ReadSeq), ReadOnly: m.ReadOnly,
		Private: privateRowOf(m.State)}
	r.Stream, r.StreamBase64 = encode(stream)
	r.Value, r.ValueBase64 = encode(m.Data)
	w.counts.Members++
	return w.encoder.Encode(&r)
}

func (r *Reader) acceptMember(row *row) (func(Sink) error, error) {
	name, nameErr := decode("stream", row.Stream, row.StreamBase64)
	data, dataErr := decode("value", row.Value, row.ValueBase64)
	switch {
	case nameErr != nil:
		return nil, nameErr
	case dataErr != nil:
		return nil, dataErr
	case r.open != nil || r.ended == nil || !bytes.Equal(r.ended, name):
		return nil, fmt.Errorf(`a member of stream %q does not follow its line of type "stream"`, name)
	case row.User <= r.user:
		return nil, fmt.Errorf("stream %q: user %q is empty, repeated or out of order", name, row.User)
	case row.FirstSeq == 0 || row.FirstSeq-1 > r.last || row.ReadSeq > r.last:
		return nil, fmt.Errorf("stream %q: user %q needs a first_seq from 1 to %d, and a read_seq of at most %d",
			name, row.User, r.last+1, r.last)
	}
	state, err := row.Private.state(r.last)
	if err != nil {
		return nil, fmt.Errorf("stream %q: user %q: %w", name, row.User, err)
	}
	r.user = row.User
	r.counts.Members++
	m := &vipkvpb.Member{User: row.User, FirstSeq: uint64(row.FirstSeq), ReadOnly: row.ReadOnly, Data: data,
		ReadSeq: uint64(row.ReadSeq), Version: row.Version, State: state}
	return func(s Sink) error { return s.Member(name, m) }, nil
}
