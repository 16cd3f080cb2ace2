package peering

import (
	"strings"
	"testing"
	"time"
)

func TestToken(t *testing.T) {
	secret, now := []byte("secret"), time.Unix(1000, 0)
	want := Token{Fingerprint: strings.Repeat("ab", 16), Expires: now.Add(time.Hour), Node: 3}
	text := want.Sign(secret)
	secrets := [][]byte{[]byte("new"), secret}
	if got, err := CheckToken(text, secrets, now); err != nil || got != want {
		t.Fatalf("got %+v, %v", got, err)
	}
	for _, c := range []struct{ name, text, secret, want string }{
		{"another cluster", text, "other", "not for this cluster"},
		{"a longer life", strings.Replace(text, "_4600_", "_9600_", 1), "secret", "not for this cluster"},
		{"another node", strings.Replace(text, "_3_", "_4_", 1), "secret", "not for this cluster"},
		{"cut short", text[:len(text)-1], "secret", "not a join token"},
		{"leading zeros", strings.Replace(text, "_3_", "_03_", 1), "secret", "damaged"},
		{"something else", "vipkv1_abc", "secret", "not a join token"},
	} {
		if _, err := CheckToken(c.text, [][]byte{[]byte(c.secret)}, now); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	if _, err := CheckToken(text, secrets, now.Add(2*time.Hour)); err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("too late: %v", err)
	}
}

func TestFollows(t *testing.T) {
	one, two, three := [16]byte{1}, [16]byte{2}, [16]byte{3}
	h := AddToHistory(nil, 0, nil, one, 1)
	h = AddToHistory(h, 7, one[:], two, 8) // the first process had reached generation 7
	p := Process{Boot: three, Generation: 10, History: string(AddToHistory(h, 9, two[:], three, 10))}
	for _, c := range []struct {
		boot       [16]byte
		generation uint64
		want       bool
	}{
		{one, 7, true},
		{one, 8, false}, // it continued after the copy was made
		{two, 9, true},
		{two, 10, false},
		{three, 99, true}, // the process itself
		{[16]byte{4}, 1, false},
	} {
		if got := p.DescendsFrom(c.boot[:], c.generation); got != c.want {
			t.Errorf("process %d at generation %d: %v", c.boot[0], c.generation, got)
		}
	}
	// A node that crashes at each start, before it reports, does not push older entries out of the history.
	for i := range 1000 {
		h = AddToHistory(h, 20, two[:], [16]byte{9, byte(i), byte(i >> 8)}, 21)
	}
	if p.History = string(h); len(h) != 3*entryLen || !p.DescendsFrom(two[:], 20) {
		t.Errorf("%d bytes", len(h))
	}
	for i := range 1000 {
		next := [16]byte{9, byte(i), byte(i >> 8)}
		h = AddToHistory(h, 20, h[len(h)-entryLen:len(h)-8], next, 21)
	}
	if len(h) != historyBytesMax {
		t.Errorf("%d bytes", len(h))
	}
}
