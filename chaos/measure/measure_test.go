package measure

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func taking(d time.Duration) Op {
	return func(context.Context, Call) error { time.Sleep(d); return nil }
}

func TestLoads(t *testing.T) {
	for load, want := range map[Load]struct{ rate, p50 float64 }{
		{}:                                 {0, 0},
		{Callers: 4}:                       {4, 1000},
		{Callers: 4, Pause: time.Second}:   {2, 1000},
		{Rate: 100}:                        {95, 1000}, // the last second's calls end too late
		{Rate: 100, WarmUp: time.Second}:   {100, 1000},
		{Rate: 2000, Random: true}:         {1900, 1000},
		{Rate: 200, Callers: 100}:          {95, 5500}, // calls wait for a caller
		{Rate: 1e-12, WarmUp: time.Minute}: {0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := load.Run(t.Context(), 20*time.Second, taking(time.Second))
			if math.Abs(got.Rate()-want.rate) > 0.03*want.rate || math.Abs(got.Millis(0.5)-want.p50) > 0.1*want.p50 {
				t.Errorf("%+v: %v a second, p50 %v ms, want %v", load, got.Rate(), got.Millis(0.5), want)
			}
		})
	}
}

func TestSlowWindowsCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Tally
		for _, takes := range Alternate(2, time.Second, time.Second, time.Minute) {
			all.Add(Load{Callers: 1}.During(t.Context(), taking(takes), func() { time.Sleep(2500 * time.Millisecond) }))
		}
		if all.Rate() != 8.0/15 || all.Served != 14 || all.Latency(0.99) < time.Minute {
			t.Errorf("%+v, p99 %v", all, all.Latency(0.99))
		}
	})
}

func TestMetric(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "a 1e3\nb{x=\"1\",y=\"2\"} 2\n# TYPE c histogram\nc_sum 1\nc_count 3\n")
	}))
	defer server.Close()
	addr := server.Listener.Addr().String()
	for name, want := range map[string]float64{"a": 2000, `b{x="1",y="2"}`: 4, "c_count": 6, "missing": 0} {
		if got, err := Metric(t.Context(), name, addr, addr); got != want || (err != nil) != (want == 0) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}
