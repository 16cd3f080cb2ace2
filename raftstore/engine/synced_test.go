package engine

import (
	"os"
	"reflect"
	"testing"
)

func sampleState() syncedState {
	return syncedState{manifest: extent{5, 300, 0x01020304}, logs: []extent{{7, 1 << 33, 0xfffefdfc}, {12, 11, 9}}}
}

func TestSyncedFormat(t *testing.T) {
	sample, err := os.ReadFile("testdata/formats/SYNCED")
	if err != nil {
		t.Fatal(err)
	}
	if got, ok := decodeSynced(sample); !ok || !reflect.DeepEqual(got, sampleState()) {
		t.Errorf("decoded %+v, %v", got, ok)
	}
	if got := sampleState().encode(); string(got) != string(sample) {
		t.Errorf("encoded %x", got)
	}
}

func TestSyncedKeepsTheNewestLogs(t *testing.T) {
	var r syncRecorder
	for file := range uint64(100) {
		r.logSynced(extent{file: file + 1, size: 1})
		r.logSynced(extent{file: file + 1, size: 2})
	}
	s, ok := decodeSynced(r.state.encode())
	if !ok || len(s.logs) != syncedLogsMax || s.logs[syncedLogsMax-1] != (extent{file: 100, size: 2}) {
		t.Errorf("decoded %+v, %v", s, ok)
	}
}

// FuzzStoreChecks gives any bytes to the parsers that run before Pebble opens a store.
func FuzzStoreChecks(f *testing.F) {
	f.Add(sampleState().encode())
	f.Add([]byte("\x01\x0cvipkv.keys.1\x02\x85\x01\x03\x09"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, ok := decodeSynced(data); ok {
			if again, ok := decodeSynced(s.encode()); !ok || !reflect.DeepEqual(s, again) {
				t.Errorf("%+v became %+v", s, again)
			}
		}
		firstLogOf(data)
		fs := MemFS()
		if err := WriteFile(fs, "/manifest", data); err != nil {
			t.Fatal(err)
		}
		if _, err := scanManifest(fs, "/manifest", 1); err == nil && !beginsRecord(data) {
			t.Error("accepted a manifest without a record")
		}
	})
}
