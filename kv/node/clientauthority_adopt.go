package node

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption/authority"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// oldAuthoritiesMax bounds the pairs in activeCA.crossChain. The TypeScript and Python SDKs read ten certificates.
const oldAuthoritiesMax = 4

// export returns the authority for clients with its key, for a backup.
func (a *clientAuthority) export(ctx context.Context) (*internalpb.ClientAuthorityRecord, error) {
	ca, err := a.load(ctx)
	if err != nil {
		return nil, err
	}
	return ca.record()
}

// adopt replaces the authority for clients by that of another cluster, as Replace does by a new one. The clients of both
// clusters then accept the nodes. The other's authority becomes the signer, so its clients outlast End and the next
// restore. Member certificates are not affected. ended has the fingerprints of old authorities that did not fit.
func (a *clientAuthority) adopt(ctx context.Context, other *internalpb.ClientAuthorityRecord) (ended []string, err error) {
	return a.merge(ctx, other, a.now(), true)
}

// share is adopt for a paired cluster. It fails rather than end an old authority, which credentials may still name.
// The caller makes the nodes renew their certificates at once, so new credentials name the authority as soon as the peer's do.
func (a *clientAuthority) share(ctx context.Context, other *internalpb.ClientAuthorityRecord) error {
	_, err := a.merge(ctx, other, time.UnixMilli(other.CreatedMs), false)
	return err
}

func (a *clientAuthority) merge(
	ctx context.Context, other *internalpb.ClientAuthorityRecord, created time.Time, mayEnd bool,
) (ended []string, err error) {
	own, err := a.load(ctx)
	if err != nil || own.accepts(other.Certificate) && !bytes.Equal(own.Certificate(), other.Certificate) {
		return nil, err
	}
	next := activeCA{replaced: own.replaced || other.Replaced, created: created, version: own.version}
	if next.Authority, err = authority.Open(other.Certificate, other.Key); err != nil {
		return nil, err
	}
	if own.accepts(other.Certificate) {
		next.crossChain, next.created = own.crossChain, own.created
	} else if len(own.crossChain) > 0 {
		return nil, status.Error(codes.FailedPrecondition, "this cluster cannot adopt the backup's certificate authority "+
			"while it has an old one: first retire that with `vipkv cluster authority end`")
	} else if endorsement, err := own.Endorse(next.Authority); err != nil {
		return nil, err
	} else {
		next.crossChain = [][]byte{endorsement, own.Certificate()}
	}
	ownPairs := next.crossChain
	next.crossChain = slices.Clone(other.Before) // they come first, because OpenSSL follows only the first endorsement
	for pair := range slices.Chunk(ownPairs, 2) {
		if !next.accepts(pair[1]) {
			next.crossChain = append(next.crossChain, pair...)
		}
	}
	_, old, err := next.fingerprints()
	if err != nil {
		return nil, err
	}
	// Only the first can be from a replacement. The others are those with which restored clusters were founded.
	if extra := len(old) - oldAuthoritiesMax; extra > 0 {
		if !mayEnd {
			return nil, status.Errorf(codes.FailedPrecondition, "a cluster keeps at most %d old authorities", oldAuthoritiesMax)
		}
		ended, next.crossChain = old[1:1+extra], slices.Delete(next.crossChain, 2, 2+2*extra)
	}
	if err := a.save(ctx, next); err != nil {
		return nil, fmt.Errorf("adopt the authority: %w", err)
	}
	return ended, nil
}

// accepts reports whether clients that trust an authority's certificate accept the nodes.
func (ca activeCA) accepts(certificate []byte) bool {
	return slices.ContainsFunc(ca.chain(), func(c []byte) bool { return bytes.Equal(c, certificate) })
}
