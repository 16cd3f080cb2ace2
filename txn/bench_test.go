package txn_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/txn/mvcc"
)

// BenchmarkExecute parses, latches and evaluates commands on a range of 100 keys in memory.
func BenchmarkExecute(b *testing.B) {
	for _, c := range []struct {
		name    string
		request *mvcc.Request
	}{{"put", putRequest("7", "value")}, {"get", getRequest("7", 0)}, {"scan", scanRequest()}} {
		b.Run(c.name, func(b *testing.B) {
			e := newBench(nil).exec
			run := func(r *mvcc.Request) {
				if _, err := execute(b.Context(), e, r); err != nil {
					b.Fatal(err)
				}
			}
			for i := range 100 {
				run(putRequest(fmt.Sprint(i), "value"))
			}
			b.ReportAllocs()
			for b.Loop() {
				run(c.request)
			}
		})
	}
}
