package start

import "testing"

func TestCPURequestIsInThousandths(t *testing.T) {
	for text, want := range map[string]float64{"": 0, "0": 0, "250": 0.25, "2000": 2} {
		if got, err := requestedCPUs(text); got != want || err != nil {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"-1", "1.5", "500m"} {
		if _, err := requestedCPUs(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
