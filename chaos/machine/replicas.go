package machine

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
)

// readCacheBytes is the size of the block cache of a store that is opened to be read once.
const readCacheBytes = 16 << 20

var errTooFewCompared = errors.New("void: too few replicas could be compared")

// CompareReplicas compares the replicas in the data directories dirs: all keys and values of each range, and the
// range's state. No process may have the stores open. Replicas with different applied indexes cannot be compared;
// CompareReplicas returns an error if fewer than half of the ranges could be compared.
func CompareReplicas(dirs []string) (summary string, err error) {
	ledger := &raftstoretest.Ledger{}
	for _, dir := range dirs {
		e, err := engine.OpenPebble(dir, engine.Options{CacheBytes: readCacheBytes})
		if err != nil {
			return "", fmt.Errorf("compare replicas: %w", err)
		}
		if err := errors.Join(ledger.Check(e), e.Close()); err != nil {
			return "", fmt.Errorf("compare replicas: %s: %w", dir, err)
		}
	}
	ranges, compared := ledger.Compared()
	summary = fmt.Sprintf("%d of %d ranges compared on %d stores", compared, ranges, len(dirs))
	if ranges == 0 || 2*compared < ranges {
		return summary, fmt.Errorf("%w: %s", errTooFewCompared, summary)
	}
	return summary, nil
}
