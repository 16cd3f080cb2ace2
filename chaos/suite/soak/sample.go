package soak

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
)

// Sample holds the measurements of one process at one time.
type Sample struct {
	At time.Time
	// Resident is the physical memory of the process. Heap is the memory that Go's heap uses, including garbage that is
	// not yet collected. Both are in bytes.
	Resident, Heap float64
	Goroutines     float64
	Files          float64 // open file descriptors
}

// TakeSample reads the metrics of the node with this HTTP address. It gives up when ctx ends.
func TakeSample(ctx context.Context, address string) (s Sample, err error) {
	s.At = time.Now()
	metrics, err := measure.Scrape(ctx, http.DefaultTransport, address)
	if err != nil {
		return s, err
	}
	for name, to := range map[string]*float64{
		"process_resident_memory_bytes": &s.Resident, "go_memstats_heap_inuse_bytes": &s.Heap,
		"go_goroutines": &s.Goroutines, "process_open_fds": &s.Files,
	} {
		if *to = metrics[name]; *to == 0 {
			return s, fmt.Errorf("%s has no metric %s", address, name)
		}
	}
	return s, nil
}
