package size_test

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// retentionEvery replaces the minutes between two passes of retention.
const retentionEvery = 4 * time.Second

func (h *history) space() {
	var bytes, messages float64
	eachFile(h.t, h.dir, func(path string, size int64) {
		if filepath.Ext(path) == ".sst" {
			bytes += float64(size)
		}
	})
	for _, c := range h.chats() {
		messages += float64(c.rooms * c.length)
	}
	h.reportf("bytes of tables for a message", "%.0f", bytes/messages)
}

func (h *history) idle() {
	w := h.during(func() { time.Sleep(*window) })
	h.reportf("idle, collecting garbage each second: rows read a second", "%.0f", w.rows/w.seconds)
	h.reportf("idle, collecting garbage each second: kB read a second", "%.0f", w.bytes/w.seconds/1000)
}

// retention counts the reads of a pass after the first, and then lets the first message of each conversation expire.
func (h *history) retention() {
	ctx, c := h.t.Context(), &h.large
	time.Sleep(retentionEvery)
	h.awaitQuiet(time.Second)
	w := h.during(func() { time.Sleep(retentionEvery) })
	idle := fmt.Sprintf("idle for %v, with a pass that finds no retention set", retentionEvery)
	h.reportf(idle+": rows read", "%.0f", w.rows)
	h.reportf(idle+": kB read", "%.0f", w.bytes/1000)

	watched := []string{c.room(c.rooms - 1)}
	for i := range 100 {
		watched = append(watched, c.room(i*c.rooms/100))
	}
	began := time.Now() // becomes the last time at which none was truncated
	must(h.t, h.root.Admin().SetTenantRetention(ctx, c.tenant, time.Since(h.firstsEnd).Round(time.Second)))
	must(h.t, observe.WaitFor(ctx, patience, "wait for retention", func() (string, error) {
		asked, left := time.Now(), len(watched)
		for _, head := range sure(c.Heads(ctx, watched))(h.t) {
			left -= int(head.FloorSeq - 1)
		}
		if left <= 0 {
			return "", nil
		} else if left == len(watched) {
			began = asked
		}
		return fmt.Sprint(left, " watched streams are left"), nil
	}))
	took := time.Since(began)
	h.awaitQuiet(time.Second)
	for name, head := range sure(c.heads(ctx))(h.t) {
		if head.FloorSeq != 2 {
			h.t.Fatalf("%s begins at message %d", name, head.FloorSeq)
		}
	}
	h.reportf("streams that retention truncates a second", "%.0f", float64(c.rooms)/took.Seconds())
}

// rotation measures from the beginning of the resealing to the last progress that is reported within the window, or to the first.
func (h *history) rotation() {
	ctx, admin, began := h.t.Context(), h.root.Admin(), time.Now()
	var resealed uint64
	var took time.Duration
	sure(admin.RotateTenantKeys(ctx, h.large.tenant, ""))(h.t)
	must(h.t, observe.WaitFor(ctx, patience, "wait for the rotation", func() (string, error) {
		switch r := sure(admin.TenantKeys(ctx, h.large.tenant))(h.t).Rotation; {
		case r == nil || resealed > 0 && time.Since(began) > *window:
			return "", nil
		case r.Resealed > resealed:
			resealed, took = r.Resealed, time.Since(began)
		case r.Phase < vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_RESEALING:
			began = time.Now()
		}
		return "it makes no progress", nil
	}))
	if resealed == 0 {
		h.t.Fatal("the rotation has ended before it reported progress: raise -sizes")
	}
	h.reportf("values that a key rotation encrypts a second", "%.0f", float64(resealed)/took.Seconds())
}
