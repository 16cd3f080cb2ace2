package encryption

import "testing"

func TestDomainsShareABudgetOfSubkeys(t *testing.T) {
	o := Options{SealsPerSubkey: 1, budget: newSubkeyBudget(5)}
	fill := func(want int) *Domain {
		t.Helper()
		d, err := NewDomain(1, []DEK{{ID: 1, Key: make([]byte, KeyLength), Active: true}}, o)
		for i := 0; i < 20 && err == nil; i++ {
			_, err = d.sealingKey()
		}
		if err != nil || len(d.mu.subkeys) != want {
			t.Fatalf("%d subkeys are cached, want %d; %v", len(d.mu.subkeys), want, err)
		}
		return d
	}
	first := fill(ownSubkeys + 5)
	fill(ownSubkeys)
	first.Close()
	first.Close()
	fill(ownSubkeys + 5)
}
