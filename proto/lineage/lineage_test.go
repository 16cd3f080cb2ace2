package lineage

import "testing"

func TestOnlyRecoveriesSupersede(t *testing.T) {
	s := Steps{
		{HeirId: "third", ClusterId: "west", Kind: Restore},
		{HeirId: "west", ClusterId: "third", Kind: Restore},
		{HeirId: "drill", ClusterId: "staging", Kind: Recovery},
		{HeirId: "staging", ClusterId: "second", Kind: Copy},
		{HeirId: "third", ClusterId: "second", Kind: Recovery},
		{HeirId: "second", ClusterId: "first", Kind: Recovery},
	}
	for _, c := range []struct {
		heir, ancestor       string
		descends, supersedes bool
	}{
		{"third", "second", true, true},
		{"third", "first", true, true},
		{"first", "second", false, false},
		{"third", "third", false, false},
		{"staging", "second", true, false},
		{"drill", "staging", true, true},
		{"drill", "first", true, false},
		{"drill", "third", false, false},
		{"west", "first", true, false},
	} {
		if d, r := s.Descends(c.heir, c.ancestor), s.Supersedes(c.heir, c.ancestor); d != c.descends || r != c.supersedes {
			t.Errorf("got descends %t and supersedes %t, want %+v", d, r, c)
		}
	}
}
