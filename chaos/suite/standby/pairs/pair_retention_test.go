package pairs_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
)

func TestPairRetentionAfterASwitch(t *testing.T) {
	retentionMovesWest(t, func(p *paired) { must(p.t, p.west.switchHere("bank")) }, func(p *paired) {})
}

func TestPairRetentionAfterAPromotion(t *testing.T) {
	retentionMovesWest(t, func(p *paired) {
		p.cut()
		must(p.t, p.west.promote("bank"))
	}, func(p *paired) {
		p.heal()
		p.east.await("bank", "superseded")
		must(p.t, p.east.rejoin("bank", true))
	})
}

// retentionMovesWest checks that west enforces the retentions that only patches have brought to its ranges. move makes west the
// primary, and mend makes east its standby.
func retentionMovesWest(t *testing.T, move, mend func(*paired)) {
	if testing.Short() {
		t.Skip("needs time: two clusters run for two minutes of virtual time")
	}
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		p := newPaired(t, 1, func(_ string, o *bubble.Options) {
			o.Amend = func(_ int, cfg *node.Config) { cfg.RetentionEvery = 5 * time.Second }
		})
		names := []string{"minute", "hour", "forever"}
		for i, keep := range []time.Duration{time.Minute, time.Hour, 0} {
			sure(p.bank.Append(ctx, names[i], []client.Record{{Body: []byte("hi")}}, client.AppendOptions{}))(t)
			must(t, p.bank.Retain(ctx, names[i], keep))
		}
		move(p)
		west := sure(p.west.Open(p.credential))(t)
		floors := func() string {
			var all []uint64
			for _, name := range names {
				h, err := west.Head(ctx, name)
				if err != nil {
					return err.Error()
				}
				all = append(all, h.FloorSeq)
			}
			return fmt.Sprint(all)
		}
		p.west.until("[1 1 1]", floors)
		p.west.until("[2 1 1]", floors)
		mend(p)
		p.settle(p.west, p.east)
	})
}
