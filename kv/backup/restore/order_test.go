package restore

import (
	"cmp"
	"testing"
)

func TestNamedThenReservedThenSmallTenantsComeFirst(t *testing.T) {
	order := []*estimate{{place: 0, work: 9 << 30}, {place: 1}, {place: 2, reserved: true}, {place: 2, reserved: true, work: 5 << 30},
		{place: 2}, {place: 2, work: 1 << 30}}
	for i, a := range order {
		for j, b := range order {
			if cmp.Compare(a.compare(b), 0) != cmp.Compare(i, j) {
				t.Errorf("%+v against %+v: %d", a, b, a.compare(b))
			}
		}
	}
}
