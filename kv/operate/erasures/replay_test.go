package erasures

import (
	"context"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

func TestRefusedLinesStopNoOthers(t *testing.T) {
	erase := func(_ context.Context, _ string, _ time.Time, o client.EraseOptions) (client.Erased, error) {
		if o.Position == "ahead" {
			return client.Erased{}, rpcerr.Invalid("before", "lies in the future")
		}
		return client.Erased{Records: 1}, nil
	}
	users := [][]Entry{{{Line: 1}, {Line: 2, Position: "ahead"}, {Line: 3, Position: "right"}}, {{Line: 4, Position: "right"}}}
	got, err := Replay(t.Context(), users, TrustNone, erase, func(Result) {})
	if err != nil || got.Records != 2 || got.Users != 1 || len(got.Refused) != 2 || got.Refused[1].Line != 2 {
		t.Errorf("%+v, %v", got, err)
	}
}
