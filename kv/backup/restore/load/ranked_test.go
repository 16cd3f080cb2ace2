package load

import "testing"

func TestRankedServesTheLowestRankWithinItsCapacity(t *testing.T) {
	r := &ranked{capacity: 10}
	claims := []*claim{r.request(5, 99), r.request(3, 2), r.request(1, 6), r.request(2, 6)}
	expect := func(want string) {
		t.Helper()
		got := ""
		for _, c := range claims {
			select {
			case <-c.granted:
				got += "+"
			default:
				got += "-"
			}
		}
		if got != want {
			t.Fatalf("granted %s, want %s", got, want)
		}
	}
	claims[0].shrink(5)
	expect("+---")
	claims[0].release()
	expect("+-+-")
	claims[3].release() // it gives up waiting
	expect("+++-")
	for _, c := range claims {
		c.release()
	}
	if r.used != 0 || len(r.waiting) != 0 {
		t.Errorf("%d are used, and %d claims wait", r.used, len(r.waiting))
	}
}
