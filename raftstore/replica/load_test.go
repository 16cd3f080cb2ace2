package replica

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// The error for a malformed range-local key ended in "(%!w(<nil>))".
func TestMalformedLocalKeyGivesReadableError(t *testing.T) {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	tooShort, _ := keys.AllLocal()
	var b storage.Batch
	b.Set(tooShort, nil)
	if err := e.Commit(&b, false); err != nil {
		t.Fatal(err)
	}
	if _, err := Ranges(e); err == nil || strings.Contains(err.Error(), "%!") {
		t.Errorf("got the error %v", err)
	}
}
