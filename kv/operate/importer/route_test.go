package importer

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
)

// The tenants exist after the first run. The second file has to wait for its end, because of the original times.
func TestFileWithOriginalTimesIsReadOnce(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Times, c.cfg.Members = TimesOriginal, true
	c.expect(sample(30), 30, 0, 0)
	again := strings.NewReader(sample(100))
	c.cfg.Load, c.cfg.Again, c.cfg.Progress = true, again, new(Progress)
	c.expect(sample(100), 70, 30, 0)
	c.verify(sample(100))
	if phase, read, done := c.cfg.Progress.Now(); again.Len() < int(again.Size()) || phase != PhaseStoring || read != 100 || done != 100 {
		t.Errorf("%d bytes were not read again; phase %d, %d read, %d done", again.Len(), phase, read, done)
	}
	got, err := c.run(t.Context(), sample(200)+sample(1))
	if _, hint := explain(err); hint != sortHint || got.Appended != 0 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestImportNeedsNoSpaceForItsMessages(t *testing.T) {
	const messages = 30
	var file strings.Builder
	noise := make([]byte, 200<<10)
	for i := range messages {
		_, _ = io.ReadFull(rand.Reader, noise)
		fmt.Fprintf(&file, "acme,c%d,ada,%d,1700000000,%s\n", i%3, i, hex.EncodeToString(noise))
	}
	missing := filepath.Join(t.TempDir(), "missing")
	for _, load := range []bool{false, true} {
		c := newImportCase(t)
		t.Setenv("TMPDIR", missing)
		c.cfg.Times, c.cfg.Members, c.cfg.Load, c.cfg.Again = TimesOriginal, true, load, strings.NewReader(table+file.String())
		got, err := c.run(t.Context(), table+file.String())
		if err != nil || got.Counts != (Counts{1, 3, messages, messages, 0}) || got.Members != 3 || !strings.Contains(fmt.Sprint(got.Warnings), "TMPDIR") {
			t.Errorf("load %t: %+v, %v", load, got, err)
		}
		c.verify(table + file.String())
	}
}
