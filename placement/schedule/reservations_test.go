package schedule

import (
	"fmt"
	"strings"
	"testing"
)

func TestReservationsNeedASpareNode(t *testing.T) {
	eu := Labels{"region": "eu"}
	plain, european := StoreLoad{Capacity: 1000}, StoreLoad{Store: Store{Labels: eu}, Capacity: 1000}
	three := []StoreLoad{plain, plain, plain}
	for _, c := range []struct {
		name     string
		reserved []Reservation
		stores   []StoreLoad
		want     string // needed/present, for each commitment
	}{
		{"all that fits", []Reservation{{900, 3, nil}, {60, 3, nil}}, three, "3/3"},
		{"one unit more", []Reservation{{900, 3, nil}, {61, 3, nil}}, three, "4/3"},
		{"a quorum must remain", []Reservation{{1, 3, nil}}, three[:2], "3/2"},
		{"five replicas cost more", []Reservation{{1900, 5, nil}}, three, "7/3"},
		{"the smallest node counts", []Reservation{{960, 3, nil}}, []StoreLoad{plain, {Capacity: 500}, {}}, "5/3"},
		{"lost and leaving nodes do not count", []Reservation{{1, 3, nil}},
			[]StoreLoad{plain, {Store: Store{State: Lost}}, {Store: Store{Leaving: true}}}, "3/1"},
		{"a region is full before its pool", []Reservation{{1000, 3, eu}, {500, 3, nil}},
			append([]StoreLoad{european, european, european}, three...), "5/6 4/3"},
	} {
		var got []string
		for _, each := range Commitments("", c.reserved, c.stores) {
			got = append(got, fmt.Sprintf("%d/%d", each.Needed, each.Nodes))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}
