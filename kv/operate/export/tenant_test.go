package export

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// No read is answered until many streams have been asked for.
func TestExportReadsAheadAndKeepsTheOrder(t *testing.T) {
	const streams = 3 * aheadStreams
	cluster := clienttest.Start(t, 1)
	cl, err := client.Open(t.Context(), client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("acme"),
		Timeout: 5 * time.Minute, AttemptTimeout: 5 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for i := range streams {
		records := []client.Record{{Body: make([]byte, 1+aheadPageBytes*(i/(streams-1))), OriginalTime: time.UnixMilli(1000)}, {}}
		if _, err := cl.Import(t.Context(), fmt.Sprintf("s%03d", i), records, client.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	var reads atomic.Int32
	ahead := make(chan struct{})
	cluster.Before(func(ctx context.Context, call clienttest.Call) error {
		if call.Method == "SetBarrier" { // as for a read-only role
			return status.Error(codes.PermissionDenied, "the role may not write")
		} else if call.Method != "Read" {
			return nil
		}
		if reads.Add(1) == aheadStreams/2 {
			close(ahead)
		}
		select {
		case <-ahead:
		case <-ctx.Done():
		}
		return nil
	})
	var file strings.Builder
	if _, err := Tenant(t.Context(), cl, &file); err != nil {
		t.Fatal(err)
	}
	r, err := NewReader(strings.NewReader(file.String()))
	if err != nil {
		t.Fatal(err)
	}
	counts, err := r.Copy(nil) // refuses streams that are out of order
	if err != nil || counts != (Counts{Streams: streams, Records: 2 * streams}) || r.Header.Version != VersionOriginalTimes {
		t.Errorf("version %d: %+v, %v", r.Header.Version, counts, err)
	}
	if n := strings.Count(file.String(), `"time_ms":1000}`); n != streams || reads.Load() != streams+1 {
		t.Errorf("%d original times, %d reads", n, reads.Load())
	}
}

// A tenant's digest includes that version. Concurrent appends share a millisecond, so a time cannot stand for it.
func TestExportHasTheExactFirstVersionOfARedactedRecord(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl, err := client.Open(t.Context(), client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("acme"), Timeout: 5 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var versions [32]uint64
	var writers sync.WaitGroup
	for i := range versions {
		writers.Go(func() {
			appended, err := cl.Append(t.Context(), fmt.Sprint(i), []client.Record{{}}, client.AppendOptions{})
			if err == nil {
				_, err = cl.Redact(t.Context(), fmt.Sprint(i), 1)
			}
			if err != nil {
				t.Error(err)
			}
			versions[i] = appended.Version
		})
	}
	writers.Wait()
	var file strings.Builder
	if _, err := Tenant(t.Context(), cl, &file); err != nil {
		t.Fatal(err)
	}
	for _, version := range versions {
		if !strings.Contains(file.String(), fmt.Sprintf(`"appended_version":"%d"`, version)) {
			t.Errorf("no record was appended at %d", version)
		}
	}
}
