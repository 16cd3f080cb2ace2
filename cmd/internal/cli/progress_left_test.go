package cli

import (
	"testing"
	"time"
)

func TestForecastForgetsAFastStart(t *testing.T) {
	var f Forecast
	left := f.left(time.Unix(0, 0), 0)
	if left != 0 {
		t.Errorf("%v are left without any progress", left)
	}
	for second := int64(1); second <= 200; second++ {
		left = f.left(time.Unix(second, 0), 0.5+float64(second)/1000)
	}
	if left.Round(time.Second) != 300*time.Second {
		t.Errorf("%v are left", left)
	}
}
