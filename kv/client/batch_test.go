package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// toEach returns an append of one record for each of the streams, which are single letters.
func toEach(letters string) (appends []client.Append) {
	for _, s := range strings.Split(letters, "") {
		appends = append(appends, client.Append{Stream: s, Records: []client.Record{{Body: []byte("x")}}})
	}
	return appends
}

func describe(outcomes []client.AppendOutcome) string {
	var all []string
	for _, o := range outcomes {
		text := fmt.Sprint(o.FirstSeq, map[bool]string{true: " again"}[o.Duplicate])
		if typed, ok := errors.AsType[rpcerr.Error](o.Err); ok {
			text = strings.TrimPrefix(fmt.Sprintf("%T", typed), "*rpcerr.")
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

func TestBatchAppendRetries(t *testing.T) {
	unknown, full := rpcerr.Ambiguous("lost"), rpcerr.DiskFull(nil)
	outside := reqid.OutsideWindow(0, time.Now().UnixMilli(), 0)
	for name, c := range map[string]struct {
		errs  map[string][]error // by stream, for each attempt
		want  string
		sizes string // of the attempts
	}{
		"only open appends are sent again": {map[string][]error{"a": {full}, "b": {unknown}},
			"DiskFullError, 1 again, 1", "31"},
		"a refusal does not settle an unknown outcome": {map[string][]error{"a": {full}, "b": {unknown, full}},
			"DiskFullError, AmbiguousError, 1", "31"},
		"nor a lost answer": {map[string][]error{"b": {status.Error(codes.Unavailable, "lost"), full}},
			"1 again, AmbiguousError, 1", "33"},
		"the id stays after an unknown outcome": {map[string][]error{"a": {outside, outside}, "b": {unknown, outside}},
			"RequestOutsideWindowError, AmbiguousError, 1", "32"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := clienttest.Start(t, 1)
			cl := open(t, cluster, client.Options{})
			cluster.AfterAppend(func(stream string) error {
				if n := len(cluster.Calls("BatchAppend")) - 1; n < len(c.errs[stream]) {
					return c.errs[stream][n]
				}
				return nil
			})
			outcomes, err := cl.BatchAppend(t.Context(), toEach("abc"), client.BatchAppendOptions{})
			sizes := ""
			for _, call := range cluster.Calls("BatchAppend") {
				sizes += fmt.Sprint(len(call.Request.(*vipkvpb.BatchAppendRequest).Appends))
			}
			_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
			if got := describe(outcomes); got != c.want || sizes != c.sizes || err == nil || ambiguous != strings.Contains(got, "Ambiguous") {
				t.Errorf("%s after attempts with %s appends: %v", got, sizes, err)
			}
		})
	}
}

func TestBatchAppendRenewsItsID(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl := open(t, cluster, client.Options{})
	for _, want := range []string{"1, 1", "2, 2"} {
		outcomes, err := cl.BatchAppend(t.Context(), toEach("ab"), client.BatchAppendOptions{})
		if got := describe(outcomes); got != want || err != nil {
			t.Errorf("%s, %v", got, err)
		}
		cluster.SetAhead(time.Hour)
	}
}

func TestBatchAppendKeepsTheErrorThatEndedIt(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		cluster := clienttest.Start(t, 1)
		cl := open(t, cluster, client.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		cluster.AfterAppend(func(string) error { return rpcerr.Throttled("busy", time.Millisecond) })
		cluster.Before(func(ctx context.Context, c clienttest.Call) error {
			switch {
			case len(cluster.Calls("BatchAppend")) < 2:
				return nil
			case cancelled:
				cancel()
				return hang(ctx, c)
			}
			return status.Error(codes.Unauthenticated, "revoked")
		})
		_, err := cl.BatchAppend(ctx, toEach("ab"), client.BatchAppendOptions{})
		cancel()
		if cancelled && !errors.Is(err, context.Canceled) || !cancelled && status.Code(err) != codes.Unauthenticated {
			t.Errorf("cancelled %v: %v", cancelled, err)
		}
	}
}
