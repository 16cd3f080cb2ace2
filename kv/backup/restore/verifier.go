package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
)

// NewVerifier returns a verifier that opens all frames with keys, and reads both ends of each chain as a restore would.
// It needs no cluster.
func NewVerifier(a *archive.Archive, keys encryption.KeyService) *archive.Verifier {
	b := Backup{Archive: a, Keys: keys, SkipLaterRuns: true} // the verifier reads those runs for their own chains
	return &archive.Verifier{Archive: a, Keys: keys, TryRestore: func(ctx context.Context, t *archive.Tenant, chain archive.Chain) error {
		for _, at := range slices.Compact([]proto.Timestamp{chain.First(), chain.Last()}) {
			source, err := FromBackup(ctx, b, t, chain, at)
			if err == nil {
				err = source.Copy(ctx, NewDigest())
				source.Close()
			}
			if err != nil {
				return fmt.Errorf("a restore to %s would fail: %w", archive.Clock(at), err)
			}
		}
		return nil
	}}
}
