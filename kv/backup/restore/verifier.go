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
	try := func(ctx context.Context, t *archive.Tenant, chain archive.Chain) ([]string, error) {
		return tryRestore(ctx, Backup{Archive: a, Keys: keys}, t, chain)
	}
	return &archive.Verifier{Archive: a, Keys: keys, TryRestore: try}
}

// tryRestore implements archive.Verifier.TryRestore.
func tryRestore(ctx context.Context, b Backup, t *archive.Tenant, chain archive.Chain) (warnings []string, problem error) {
	for _, at := range slices.Compact([]proto.Timestamp{chain.First(), chain.Last()}) {
		alone := b
		alone.SkipLaterRuns = true // the verifier reads those runs for their own chains
		source, err := FromBackup(ctx, alone, t, chain, at)
		if err == nil {
			err = source.Copy(ctx, NewDigest())
			source.Close()
		}
		if err != nil {
			return nil, fmt.Errorf("a restore to %s would fail: %w", archive.Clock(at), err)
		}
		if source, err = FromBackup(ctx, b, t, chain, at); err != nil { // it opens the later runs, but reads no rows
			warnings = append(warnings, "some restores are refused: "+err.Error())
			continue
		}
		warnings = append(warnings, source.Warnings...)
		for _, full := range source.afterGaps {
			warnings = append(warnings, gapText(full)+", so restores of earlier times may be refused without --allow-missing-erasures")
		}
		source.Close()
	}
	return warnings, nil
}
