package report

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func (w *world) send(node, n int, user string) {
	e := attempt(nil)
	e.Request = &vipkvpb.SendRequest{User: user, Stream: []byte("room")}
	w.calls(node, n, e)
}

// wantUsers compares the users of the report, and the decrypted names of each stored row.
func (w *world) wantUsers(wantShown, wantStored string) {
	w.t.Helper()
	var shown, stored []string
	for _, u := range w.read(0, 0).Users {
		shown = append(shown, fmt.Sprintf("%s:%d", u.Name, u.Attempts))
	}
	w.must(scan(w.t.Context(), w, stepsPrefix(0), stepsPrefix(w.nowMs/dayMs+1), func(row storedRow) error {
		if names := openNames(w.reader.cfg.HeldSealer(1), row.key, row.SealedNames); len(names) > 0 {
			stored = append(stored, string(bytes.Join(names, []byte(","))))
		}
		return nil
	}))
	if strings.Join(shown, " ") != wantShown || strings.Join(stored, " ") != wantStored {
		w.t.Errorf("the report has %v, and the rows %v; want %s, and %s", shown, stored, wantShown, wantStored)
	}
}

func (w *world) settleAndScrub() {
	w.pass(settleSteps * stepMs)
	w.must(w.nodes[0].scrub(w.t.Context()))
}

func TestErasureRemovesAUserFromTheStoredRows(t *testing.T) {
	w := newWorld(t)
	w.send(0, 9, "bob")
	w.send(0, 2, "ada")
	w.write()
	w.pass(3 * dayMs)
	w.send(1, 5, "bob") // this node is cut off until after the scrub
	w.must(w.nodes[0].Erase(t.Context(), 1, "bob", w.nowMs))
	w.wantUsers("ada:2", "bob,ada,room")
	w.settleAndScrub()
	w.wantUsers("ada:2", "ada,room")

	w.send(0, 1, "bob") // has signed up again
	w.write()
	w.settleAndScrub()
	w.wantUsers("ada:2 bob:1", "ada,room room bob,room")
	for key, expiry := range w.expiry {
		if strings.HasPrefix(key, scrubPrefix) && expiry > w.nowMs ||
			strings.HasPrefix(key, stepsPrefix(startMs/dayMs)) && expiry > stepExpiryMs(startMs/stepMs) {
			t.Errorf("%s stays too long", key)
		}
	}
	if served := w.read(0, 0).Total.Calls.Served; served != 17 {
		t.Errorf("%d calls remain", served)
	}
}

func TestScrubKeepsFailuresThatAreWrittenLate(t *testing.T) {
	w := newWorld(t)
	w.send(1, 1, "bob")
	w.write()
	w.must(w.nodes[0].Erase(t.Context(), 1, "bob", w.nowMs))
	w.calls(1, 9, attempt(errors.New("no quorum")))
	w.pass(settleSteps * stepMs)
	w.nodes[0].cfg.SealerFor = func(ctx context.Context, id proto.TenantID) (mvcc.Sealer, error) {
		w.write() // between the scrub's read and its write
		return w.reader.cfg.SealerFor(ctx, id)
	}
	if w.nodes[0].scrub(t.Context()) == nil {
		t.Error("the scrub has not noticed the change")
	}
	for range 2 { // the other accounts have their turn first
		w.settleAndScrub()
	}
	w.wantUsers("", "room")
	if s := w.read(0, 0).Total; s.AvailableMs != 0 || s.UnavailableMs != slotMs {
		t.Error(s)
	}
}

func TestMarksWaitForTheStoreAndAreBounded(t *testing.T) {
	w := newWorld(t)
	w.send(0, 1, "bob")
	w.refuses = "report"
	for i := range 2 * marksWaitingMax {
		w.must(w.nodes[0].Erase(t.Context(), 1, fmt.Sprint(i), w.nowMs))
	}
	w.pass(stepMs)
	w.send(0, 1, "bob")
	w.must(w.nodes[0].Erase(t.Context(), 1, "bob", w.nowMs))
	w.refuses = ""
	w.write()
	w.settleAndScrub()
	if w.wantUsers("", "room room"); len(w.values) > marksMax+10 {
		t.Errorf("%d rows are stored", len(w.values))
	}
}
