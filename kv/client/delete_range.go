package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// DeleteRangeOptions holds the options for DeleteRange.
type DeleteRangeOptions struct {
	At uint64 // keys written after this timestamp are kept; 0: the start of the call
}

// Deleted reports the progress of a DeleteRange.
type Deleted struct {
	Keys uint64 // number of deleted keys; may be too low if one of the requests was retried
	// Next is the key at which the deletion continues; it is empty after success. At is the timestamp that was used as
	// DeleteRangeOptions.At. To delete the rest after an error, call DeleteRange again with Next as start and At as
	// DeleteRangeOptions.At.
	Next []byte
	At   uint64
}

// DeleteRange deletes the keys in [start, end); an empty end is the end of all keys. Keys that are written during the
// call are kept. DeleteRange deletes in key order, in steps of one request and up to 10,000 keys each. Options.Timeout
// applies to each step. Each step is atomic but the whole call is not, so after an error some keys may have been
// deleted. Tx.DeleteRange deletes all or none.
func (c *Client) DeleteRange(
	ctx context.Context, start, end []byte, o DeleteRangeOptions,
) (d Deleted, err error) {
	if d = (Deleted{Next: start, At: o.At}); d.At == 0 {
		if d.At, err = c.Begin(ctx); err != nil {
			return d, err
		}
	}
	for {
		var res *vipkvpb.DeleteRangeResponse
		req := &vipkvpb.DeleteRangeRequest{Start: d.Next, End: end, At: d.At}
		err := c.do(ctx, call{name: "delete range", key: routingKey(d.Next),
			writes: true, withoutID: req,
			invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
				res, err = vipkvpb.NewKVClient(conn).DeleteRange(ctx, req, opts...)
				return err
			}})
		if err != nil {
			return d, err
		}
		if d.Keys, d.Next = d.Keys+res.Deleted, res.ResumeKey; len(d.Next) == 0 {
			return d, nil
		}
	}
}

// Tx.DeleteRange deletes at most this many keys and bytes of keys. These are the limits of a Commit.
const (
	txnDeletesMax     = 100_000
	txnDeleteBytesMax = 4 << 20
)

// DeleteRange deletes the keys in [start, end) that the transaction sees; an empty end is the end of all keys. It reads
// the span with Tx.Scan, so a concurrent write to the span conflicts with the transaction as it would after any scan.
// Each deleted key counts as one mutation.
func (tx *Tx) DeleteRange(ctx context.Context, start, end []byte) error {
	var found [][]byte
	size := 0
	for item, err := range tx.ScanWith(ctx, TxScanOptions{Start: start, End: end, KeysOnly: true}) {
		if err != nil {
			return err
		}
		if found = append(found, item.Key); len(found) > txnDeletesMax {
			return rpcerr.TooLarge("number of keys to delete", len(found), txnDeletesMax)
		}
		if size += len(item.Key); size > txnDeleteBytesMax {
			return rpcerr.TooLarge("size of the keys to delete", size, txnDeleteBytesMax)
		}
	}
	for _, key := range found {
		tx.Delete(key)
	}
	return nil
}
