package lifecycle

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

// writesMax bounds the commits of one call of whileWriting.
const writesMax = 30

// whileWriting calls f while another goroutine commits a key and a record to a tenant, again and again. The writer
// stops when the tenant is suspended. Each acknowledged commit then joins the model. f must not use the tenant's model.
func (s *sequence) whileWriting(t *tenant, pause time.Duration, f func()) {
	planned := make([]client.Transaction, writesMax)
	for i := range planned {
		planned[i] = client.Transaction{
			Mutations: []client.Mutation{{Key: []byte(keyName(s.rand.IntN(countersFrom))), Value: s.drawValue()}},
			Appends:   []client.Append{{Stream: s.drawStream(), Records: []client.Record{{Body: s.drawValue()}}}}}
	}
	var written []client.Written
	var err error
	var writer sync.WaitGroup
	writing, stop := context.WithCancel(s.ctx)
	writer.Go(func() {
		for _, tx := range planned {
			var w client.Written
			if w, err = t.client.Commit(s.ctx, tx); err != nil {
				return
			}
			if written = append(written, w); observe.Sleep(writing, pause) != nil {
				return
			}
		}
	})
	func() {
		defer writer.Wait()
		defer stop()
		f()
	}()
	for i, w := range written {
		m, a := planned[i].Mutations[0], planned[i].Appends[0]
		s.logf("meanwhile at %d: %v %s", w.Version, t, describe(planned[i]))
		w.Appended[0].Version = w.Version // a duplicate may lack it
		t.put(string(m.Key), item{value: string(m.Value), version: w.Version})
		s.appended(t, a, w.Appended[0])
		s.settle(t, w.Version)
	}
	if err != nil && refusalOf(err) != notActive {
		s.must(fmt.Errorf("a write meanwhile: %w", err))
	}
}
