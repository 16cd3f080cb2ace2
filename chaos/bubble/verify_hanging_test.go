package bubble_test

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// digestEngine calls hang when a view begins to read a journal, as each digest does.
type digestEngine struct {
	engine.Engine
	hang func()
}

func (e digestEngine) NewView() storage.View { return digestView{e.Engine.NewView(), e.hang} }

type digestView struct {
	storage.View
	hang func()
}

func (v digestView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	if journal, _ := keys.JournalSpan(nil, nil); bytes.HasPrefix(o.Lower, journal[:1]) {
		v.hang()
	}
	return v.View.NewIter(o)
}

// The follower's node answers pings, but its digest never ends.
func TestComparisonOfALoadOutlastsAHangingRead(t *testing.T) {
	var hanging atomic.Int64
	var released chan struct{}
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		released = make(chan struct{})
		defer close(released)
		_, key := w.oneTable()
		hanging.Store(int64(w.ranges()[0].LeaderStore%3 + 1))
		v, err := w.admin.VerifyRangeWith(t.Context(), &vipkvpb.VerifyRangeRequest{Key: key, ForLoad: true})
		if v.GetResult() != vipkvpb.VerificationResult_VERIFICATION_RESULT_INCOMPLETE {
			t.Errorf("%v, %v", v, err)
		}
	}, func(o *bubble.Options) {
		o.Amend = func(n int, cfg *node.Config) {
			cfg.WrapEngine = func(e engine.Engine) engine.Engine {
				return digestEngine{e, func() {
					if hanging.Load() == int64(n) {
						<-released
					}
				}}
			}
		}
	})
}
