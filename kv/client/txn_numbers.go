package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Add adds to the number in a key, as Client.Add does. Later reads of the transaction show the result. Add does not
// read the key, so other changes of the key do not make the transaction run again. If the value is not a number or the
// result does not fit into 64 bits, a later read of the key, or the commit, fails with *rpcerr.NotNumberError.
func (tx *Tx) Add(key []byte, by int64) {
	tx.Numbers = append(tx.Numbers, NumberChange{Key: key, N: by})
}

// SetMax raises the number in a key to n, if the number is smaller. Conflicts and errors are as for Add. There is one
// exception: if a transaction calls both Add and SetMax for one key, it reads the key before it commits. Other changes
// of the key can then make it run again.
func (tx *Tx) SetMax(key []byte, n int64) {
	tx.Numbers = append(tx.Numbers, NumberChange{Key: key, N: n, SetMax: true})
}

// indexNumbers moves the entries of tx.Numbers to tx.numberChanges.
func (tx *Tx) indexNumbers() {
	for _, n := range tx.Numbers {
		if tx.numberChanges == nil {
			tx.numberChanges = map[string][]NumberChange{}
		}
		tx.numberChanges[string(n.Key)] = append(tx.numberChanges[string(n.Key)], n)
	}
	tx.Numbers = nil
}

// applyChanges returns a key's item with the transaction's Add and SetMax calls applied. The item has no version yet.
// After an error, only its key is set.
func (tx *Tx) applyChanges(key []byte, before Item, exists bool) (Item, error) {
	_, result, err := changeValue(before.Value, exists, tx.numberChanges[string(key)])
	if err != nil {
		return Item{Key: key}, err
	}
	return Item{Key: key, Value: strconv.AppendInt(nil, result, 10), Expires: before.Expires}, nil
}

// foldNumbers reduces each key's entries in tx.numberChanges to a single change, because a Commit allows only one
// change per key. If the transaction has put or deleted the key, the result goes into that mutation. Otherwise it is
// appended to tx.Numbers.
func (tx *Tx) foldNumbers(ctx context.Context) error {
	tx.indexNumbers()
	for _, name := range slices.Sorted(maps.Keys(tx.numberChanges)) {
		key, changes := []byte(name), tx.numberChanges[name]
		i, written := tx.writes[name]
		if change, ok := combine(changes); ok && !written {
			tx.Numbers = append(tx.Numbers, change)
			continue
		}
		before, err := tx.get(ctx, key)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		old, result, err := changeValue(before.Value, err == nil, changes)
		// Unless the key was written anyway, send the result as a number change, because a put would clear the time to
		// live. The commit checks that the key still holds old. If the number grows, SetMax avoids computing
		// result-old, which may overflow. If it shrinks, only Add can express the change.
		switch {
		case err != nil:
			return err
		case written:
			tx.Mutations[i].Value, tx.Mutations[i].Delete = strconv.AppendInt(nil, result, 10), false
		case result >= old:
			tx.Numbers = append(tx.Numbers, NumberChange{Key: key, N: result, SetMax: true})
		case result-old < 0: // the number decreases; an overflow would make the difference positive
			tx.Numbers = append(tx.Numbers, NumberChange{Key: key, N: result - old})
		default:
			return notNumber("the change is too large for 64 bits")
		}
	}
	return nil
}

// combine merges changes into a single equivalent change. ok is false if they mix Add and SetMax, or if their sum
// overflows.
func combine(changes []NumberChange) (merged NumberChange, ok bool) {
	merged = changes[0]
	if slices.ContainsFunc(changes, func(c NumberChange) bool { return c.SetMax != merged.SetMax }) {
		return merged, false
	}
	merged.N, ok = changeNumber(merged.N, changes[1:])
	return merged, ok
}

// changeValue parses value as a number and applies the changes, by the rules of Client.Add and Client.SetMax. It
// returns the number before and after the changes. If exists is false, the key has no value and the number starts at 0.
func changeValue(value []byte, exists bool, changes []NumberChange) (old, result int64, err error) {
	if exists {
		old, err = strconv.ParseInt(string(value), 10, 64)
		if err != nil || len(value) > len("-9223372036854775808") {
			return 0, 0, notNumber("the value of the key is not a whole number")
		}
	}
	result, ok := changeNumber(old, changes)
	if !ok {
		return 0, 0, notNumber("the result is too large for 64 bits")
	}
	return old, result, nil
}

// changeNumber applies changes to n. ok is false after an overflow.
func changeNumber(n int64, changes []NumberChange) (_ int64, ok bool) {
	for _, c := range changes {
		switch {
		case c.SetMax:
			n = max(n, c.N)
		case (n+c.N >= n) != (c.N >= 0): // the sum overflows
			return 0, false
		default:
			n += c.N
		}
	}
	return n, true
}

func notNumber(reason string) error {
	return &rpcerr.NotNumberError{NotNumber: &vipkvpb.NotNumber{Reason: reason}}
}
