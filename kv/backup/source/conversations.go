package source

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// versionKey is the key under which package placement stores the cluster's version.
const versionKey = "version"

// mayHaveMembers reports whether any node can have served a conversation so far. Another node may learn of the open gate
// before this one, so a closed gate is confirmed with the cluster's record.
func (s *Service) mayHaveMembers(ctx context.Context) (bool, error) {
	if s.cfg.ClusterVersion.Open(version.Members) {
		return true, nil
	}
	value, _, _, err := s.cfg.KV.Get(ctx, versionKey)
	if err != nil {
		return false, err
	}
	record := new(internalpb.VersionRecord)
	if err := gproto.Unmarshal(value, record); err != nil {
		return false, fmt.Errorf("decode the cluster's version: %w", err)
	}
	return version.Of(record.Version) >= version.Members, nil
}

// sectionAfter returns the section that follows one with rows.
func (s *Service) sectionAfter(ctx context.Context, ended vipkvpb.BackupSection) (vipkvpb.BackupSection, error) {
	if ended < frame.Records {
		return ended + 1, nil
	}
	if ended == frame.Records {
		if may, err := s.mayHaveMembers(ctx); may || err != nil {
			return frame.Members, err
		}
	}
	return frame.Description, nil
}

// announceMembers prepares the description for a caller that asks for the sections one by one, as a clone does. It tells
// the caller to ask for the members too. A caller that would leave them out is refused if the tenant has conversations.
func (s *Service) announceMembers(ctx context.Context, r *reading, callerKnows bool) error {
	if may, err := s.mayHaveMembers(ctx); !may || err != nil {
		return err
	}
	if callerKnows {
		r.cursor.Frames = frame.Counts(r.cursor.Frames).WithConversations()
		return nil
	}
	found, err := r.reader.hasConversations(ctx, r.Query)
	if found {
		return errOldCaller("conversations")
	}
	return err
}

func errOldCaller(unknown string) error {
	return status.Errorf(codes.FailedPrecondition, "the tenant has %s, which this program would leave out: use a newer vipkv", unknown)
}

// hasConversations reports whether the tenant's index of conversations has an entry at q.To.
func (r Reader) hasConversations(ctx context.Context, q Query) (bool, error) {
	for req := (&internalpb.RoundRequest{Backup: frame.Keys, Index: true, KeysOnly: true, To: uint64(q.To), Limit: 1}); ; {
		page, err := r.round(ctx, q.Tenant, req)
		if err != nil || len(page.Changes) > 0 || len(page.ResumeKey) == 0 {
			return len(page.GetChanges()) > 0, err
		}
		req = gproto.CloneOf(req)
		req.ResumeKey, req.ResumeVersion = page.ResumeKey, page.ResumeVersion
	}
}

// ofConversation reports whether a row has something that only conversations have.
func ofConversation(row *vipkvpb.Change) bool {
	return row.Member != nil || row.Record.GetSender() != ""
}
