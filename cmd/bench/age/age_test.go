package age

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRecordsGetTheSubkeysOfTheirTimes(t *testing.T) {
	const length = 365
	codec, err := encryption.NewCodec()
	must(t, err)
	unlock := func() (*encryption.Domain, error) {
		return encryption.NewDomain(1, []encryption.DEK{{ID: 1, Key: make([]byte, encryption.KeyLength), Active: true}}, encryption.Options{Codec: codec})
	}
	node, err := unlock()
	must(t, err)
	for age, want := range map[time.Duration]int{Year: 1, 30 * 24 * time.Hour: 13, time.Hour: length} {
		s := newSealer(Config{Stores: make([]string, 3), SubkeyAge: age, Length: func(string) (uint64, error) { return length, nil }}, unlock)
		subkeys, last := 0, ""
		for n := range uint64(length) {
			m := encryption.Meta{Key: keys.Routing(keys.StreamRecord(1, []byte("room"), n+1))}
			envelope, err := node.Seal(nil, m, []byte("hello"))
			must(t, err)
			envelope, err = s.Reseal(nil, m, envelope)
			must(t, err)
			_, err = node.Open(nil, m, envelope)
			must(t, err)
			if subkeyOf(envelope) != last {
				subkeys, last = subkeys+1, subkeyOf(envelope)
			}
		}
		if subkeys != want || len(s.domains) != want || s.records != length {
			t.Errorf("%v: %d records have %d runs of %d subkeys, want %d", age, s.records, subkeys, len(s.domains), want)
		}
	}
}

func TestReplicaThatLagsIsRefused(t *testing.T) {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	must(t, err)
	defer e.Close()
	var b storage.Batch
	b.Set(keys.Version(keys.StreamRecord(1, []byte("room"), 1), 1), []byte("value"))
	if replace([]engine.Engine{e}, &b) == nil {
		t.Error("a missing row was written")
	}
	must(t, e.Commit(&b, false))
	must(t, replace([]engine.Engine{e}, &b))
}
