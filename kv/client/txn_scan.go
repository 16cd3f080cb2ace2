package client

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// txScanPageItems is the size of a page of a scan without a small limit.
const txScanPageItems = 1000

// TxScanOptions holds the options for Tx.ScanWith.
type TxScanOptions struct {
	Start    []byte // inclusive; empty: from the first key
	End      []byte // exclusive; empty: to the last key
	Reverse  bool
	Limit    int  // maximum number of items; 0: no limit
	KeysOnly bool // omit the values
}

// Scan reads the keys in [start, end) in order; an empty end is the end of all keys. It is ScanWith without further
// options.
func (tx *Tx) Scan(ctx context.Context, start, end []byte) iter.Seq2[Item, error] {
	return tx.ScanWith(ctx, TxScanOptions{Start: start, End: end})
}

// ScanWith reads the keys of a span, with the transaction's own writes. If the scan reaches its limit, fails, or is
// stopped by the caller, only the part of the span that the caller has seen is checked for conflicts.
//
// The transaction may read and write during a scan. The scan shows changes and deletions of keys that it has not reached
// yet, but no key that is first created during the scan. So it ends even if each step adds a key.
func (tx *Tx) ScanWith(ctx context.Context, o TxScanOptions) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		if o.Limit < 0 {
			yield(Item{}, rpcerr.Invalid("limit", "is negative"))
			return
		}
		var last []byte // the last key that the caller has seen
		complete, count := false, 0
		defer func() { tx.addScanned(o, last, complete) }()
		for item, err := range tx.merged(ctx, o) {
			tx.turn.keep(ctx)
			if item.Key != nil {
				last = append(last[:0], item.Key...)
			}
			if o.KeysOnly {
				item.Value = nil
			}
			if count++; !yield(item, err) || err != nil || count == o.Limit {
				return
			}
		}
		complete = true
	}
}

// addScanned adds the part of a span that a scan has shown to tx.scanned.
func (tx *Tx) addScanned(o TxScanOptions, last []byte, complete bool) {
	seen := Unchanged{Start: bytes.Clone(o.Start), End: bytes.Clone(o.End), Since: tx.at}
	if !complete && last != nil {
		tx.wholeScans = append(tx.wholeScans, seen)
	}
	switch {
	case complete:
	case last == nil:
		return
	case o.Reverse:
		seen.Start = last
	default:
		seen.End = append(last, 0) // the smallest key after last
	}
	if len(seen.End) == 0 || bytes.Compare(seen.Start, seen.End) < 0 {
		tx.scanned = append(tx.scanned, seen)
	}
}

// merged returns the stored items of a span together with the transaction's own writes.
func (tx *Tx) merged(ctx context.Context, o TxScanOptions) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		own := tx.ownKeys(o.Start, o.End) // keys changed by tx that have not been yielded yet
		direction := 1
		if o.Reverse {
			direction = -1
			slices.Reverse(own)
		}
		// yieldChanged yields an item with the transaction's changes applied, or skips it if it is deleted. If exists
		// is true, item is the stored item. Otherwise only item.Key is set. Like yield, it returns false if the caller
		// has stopped.
		yieldChanged := func(item Item, exists bool) bool {
			tx.indexNumbers()
			if i, written := tx.writes[string(item.Key)]; written {
				item, exists = tx.Mutations[i].item(), !tx.Mutations[i].Delete
			} else if !item.Expires.IsZero() {
				// The key has a time to live, and may expire before the commit. The span's Unchanged condition detects
				// only writes and deletions, so the key gets a Condition of its own.
				tx.read[string(item.Key)] = item.Version
			}
			switch {
			case tx.numberChanges[string(item.Key)] == nil:
				return !exists || yield(item, nil)
			case o.KeysOnly:
				return yield(item, nil)
			}
			return yield(tx.applyChanges(item.Key, item, exists))
		}
		// yieldOwn yields the keys of own that come before the stored key, or all of them if stored is nil. It removes
		// these keys from own, and also the stored key, which is yielded separately.
		yieldOwn := func(stored []byte) bool {
			for ; len(own) > 0 && (stored == nil || direction*cmp.Compare(own[0], string(stored)) <= 0); own = own[1:] {
				if own[0] != string(stored) && !yieldChanged(Item{Key: []byte(own[0])}, false) {
					return false
				}
			}
			return true
		}
		pages := ScanOptions{Start: o.Start, End: o.End, Reverse: o.Reverse, KeysOnly: o.KeysOnly, At: tx.at}
		if o.Limit > 0 { // each own key may hide a stored one
			pages.PageItems = min(min(o.Limit, txScanPageItems)+len(own), txScanPageItems)
		}
		for {
			tx.turn.keep(ctx)
			page, err := tx.c.ScanPage(ctx, pages)
			if err != nil {
				yield(Item{}, err)
				return
			}
			tx.at = page.At
			for _, item := range page.Items {
				if !yieldOwn(item.Key) || !yieldChanged(item, true) {
					return
				}
			}
			if pages.ResumeToken = page.ResumeToken; len(pages.ResumeToken) == 0 {
				yieldOwn(nil)
				return
			}
		}
	}
}

// ownKeys returns the keys in [start, end) that the transaction changes, in order.
func (tx *Tx) ownKeys(start, end []byte) (own []string) {
	tx.indexNumbers()
	for _, keys := range []iter.Seq[string]{maps.Keys(tx.writes), maps.Keys(tx.numberChanges)} {
		for key := range keys {
			if key >= string(start) && (len(end) == 0 || key < string(end)) {
				own = append(own, key)
			}
		}
	}
	slices.Sort(own)
	return slices.Compact(own)
}
