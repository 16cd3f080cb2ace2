package watch

import (
	"cmp"
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A resync continues after a gap. It reads the initial state, and leaves out what lies before the old cursor. That needs
// no history, and works in a restored tenant, whose keys and records have kept their versions.

// seenMax bounds the old cursors in a token. There is more than one if a resync has met a gap itself.
const seenMax = 8

// Resync answers a request whose token has met a gap with the first token of a resync. It returns the gap if it cannot.
func (h *Hub) Resync(
	ctx context.Context, tenant proto.TenantID, req *vipkvpb.ChangesRequest, met *rpcerr.GapError,
) (*vipkvpb.ChangesResponse, error) {
	if !h.cfg.ClusterVersion.Open(version.Lifecycle) || len(req.Token) == 0 {
		return nil, met
	}
	o, err := h.parse(ctx, tenant, &vipkvpb.ChangesRequest{Target: req.Target})
	if err != nil {
		return nil, err
	}
	old, err := decodeToken(req.Token)
	if err != nil {
		return nil, err
	}
	if err := o.header.checkTarget(&old.header); err != nil {
		return nil, err
	}
	now, err := h.now(ctx)
	if err != nil {
		return nil, err
	}
	seen := old.seen
	if old.cursor.from != 0 || old.cursor.key != "" {
		seen = append(seen, old.cursor)
	}
	// The other half of resyncTokenBytesMax is room for the key at which a page ends.
	token := o.header.token(cursor{to: now}, seen...)
	if len(seen) > seenMax || len(token) > tokenBytesMax {
		return nil, met
	}
	return &vipkvpb.ChangesResponse{Token: token, More: true, Resynced: met.Gap}, nil
}

// unseen takes changes of an initial state, and removes those that lie before any of the cursors. A record whose append
// lies before one, but not its last edit, becomes that edit.
func unseen(changes []*vipkvpb.Change, t proto.TenantID, seen []cursor) []*vipkvpb.Change {
	return slices.DeleteFunc(changes, func(c *vipkvpb.Change) bool {
		key := keys.Plain(t, c.Key)
		if c.Record != nil {
			key = keys.StreamRecord(t, c.Key, c.Record.Seq)
		} else if c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_MEMBER {
			key = keys.AppendMemberRow(keys.StreamPrefix(t, c.Key), c.Member.User, keys.OfMember)
		} else if c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR {
			key = keys.AppendMemberRow(keys.StreamPrefix(t, c.Key), c.Member.User, keys.OfCursor)
		} else if a := c.Annotation; a != nil {
			key = keys.AppendAnnotation(keys.StreamPrefix(t, c.Key), a.Seq, a.User)
		}
		had := func(version uint64) bool {
			return slices.ContainsFunc(seen, func(old cursor) bool {
				return old.isAfter(string(keys.Routing(key)), proto.Timestamp(version))
			})
		}
		if c.Record != nil && had(cmp.Or(c.Record.AppendedVersion, c.Version)) {
			if c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_REPLACE; c.Record.State == vipkvpb.RecordState_RECORD_REDACTED {
				c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_REDACT
			}
		}
		return had(c.Version)
	})
}

// isAfter reports whether a version of a key, in routing form, lies before the cursor.
func (c cursor) isAfter(key string, version proto.Timestamp) bool {
	return version <= c.from || key < c.key && version <= c.to || key == c.key && version <= c.version
}
