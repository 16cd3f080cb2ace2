package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// advanceAttempts is the maximum number of attempts of an advance. An attempt fails if another client changes the
// cursor meanwhile.
const advanceAttempts = 4

func execAdvance(ctx context.Context, s Store, op *history.Op) error {
	for range advanceAttempts {
		value, version, getErr := get(ctx, s, op)
		has, valueErr := parseSeq(value)
		want, err := parseSeq(op.Arg)
		if err := cmp.Or(getErr, valueErr, err); err != nil {
			return err
		}
		op.Expect, op.Base, op.Result = fmt.Sprint(has), version, fmt.Sprint(max(has, want))
		if has >= want {
			return nil
		}
		err = put(ctx, s, op, op.Arg, ifUnchanged(op))
		if _, refused := errors.AsType[*rpcerr.ConditionFailedError](err); !refused {
			return err
		}
	}
	return fmt.Errorf("other clients changed the cursor during each of %d attempts", advanceAttempts)
}

// parseSeq parses the number of a record. "" means 0.
func parseSeq(s string) (uint64, error) { return strconv.ParseUint(cmp.Or(s, "0"), 10, 64) }

func execPull(ctx context.Context, s Store, op *history.Op) (err error) {
	o := client.ReadOptions{Limit: op.Limit, Reverse: op.Backward}
	if o.After, err = parseSeq(op.Arg); err != nil {
		return err
	}
	page, err := s.Read(ctx, op.Key, o)
	for _, r := range page.Records {
		op.List = append(op.List, history.Entry{Number: r.Seq, ID: recordID(op, &r)}.String())
	}
	op.Result = strconv.FormatUint(page.Head.LastSeq, 10)
	return err
}

func execInbox(ctx context.Context, s Store, op *history.Op) error {
	cursors, err := ScanPrefix(ctx, s, op.Key+"/")
	if err != nil {
		return err
	}
	for _, item := range cursors.Items {
		name := strings.TrimPrefix(string(item.Key), op.Key+"/")
		at, valueErr := parseSeq(stripCanary(op, item.Value))
		end, err := s.Read(ctx, op.Arg+name, client.ReadOptions{Limit: 1, Reverse: true})
		if err := cmp.Or(valueErr, err); err != nil {
			return err
		}
		op.List = append(op.List, history.Unread{Name: name, Cursor: at, Last: end.Head.LastSeq}.String())
	}
	op.At = cursors.At
	return nil
}
