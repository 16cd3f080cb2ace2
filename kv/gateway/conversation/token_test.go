package conversation

import (
	"bytes"
	"testing"
)

// A token that is accepted is exactly what encode makes of its fields.
func FuzzToken(f *testing.F) {
	want := token{kind: tokenSyncPage, user: hashOf("ann")}
	valid := want
	valid.at, valid.number, valid.stream = 7, 8, []byte("room")
	if got, err := want.decode("page", valid.encode()); err != nil || got.at != 7 || got.number != 8 || string(got.stream) != "room" {
		f.Fatalf("%+v, %v", got, err)
	}
	f.Add(valid.encode())
	valid.listing, valid.rights = 9, 10
	if got, err := want.decode("page", valid.encode()); err != nil || got.listing != 9 || got.rights != 10 || string(got.stream) != "room" {
		f.Fatalf("%+v, %v", got, err)
	}
	for n := range len(valid.encode()) + 1 {
		f.Add(valid.encode()[:n])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := want.decode("page", b); err == nil && !bytes.Equal(got.encode(), b) {
			t.Errorf("%x is decoded as %+v", b, got)
		}
	})
}
