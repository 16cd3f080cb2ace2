package engine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// A store keeps the first format, which older binaries accept, until its cluster's upgrade raises it.
func TestFormatRisesOnlyWhenAsked(t *testing.T) {
	fs := engine.MemFS()
	id := engine.Identity{StoreID: 4, NodeID: 5}
	for _, step := range []struct {
		change func(engine.Engine) error
		want   version.Version
	}{
		{func(e engine.Engine) error { return engine.WriteIdentity(e, id) }, version.First},
		{func(engine.Engine) error { return nil }, version.First},
		{func(e engine.Engine) error { return engine.RaiseFormat(e, version.Newest) }, version.Newest},
		{func(e engine.Engine) error { return engine.RaiseFormat(e, version.First) }, version.Newest},
	} {
		e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		if err := step.change(e); err != nil {
			t.Fatal(err)
		}
		got, err := engine.ReadIdentity(e)
		marker := string(readFile(t, fs, fs.PathJoin(storeDir, engine.Marker)))
		if err != nil || got.FormatVersion != uint32(step.want) || got.NodeID != id.NodeID ||
			!strings.Contains(marker, fmt.Sprintf("\nformat %d\n", step.want)) {
			t.Errorf("want format %d: identity %+v, %v, marker %q", step.want, got, err, marker)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
