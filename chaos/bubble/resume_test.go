package bubble_test

import (
	"context"
	"testing"
	"time"
)

// Nodes cache refusals. A client that was refused until just now is served as soon as the command has returned.
func TestATenantServesOnceItIsResumedOrReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, _, _ := quiet(t, 3)
		admin, err := w.Admin(t.Context())
		must(t, err)
		cl, err := w.Tenant(t.Context(), "shop")
		must(t, err)
		write(t, cl, "k")
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				_, _ = cl.Get(ctx, []byte("k")) // only to be refused
			}
		}()
		defer stop()

		_, err = admin.SuspendTenant(ctx, "shop")
		must(t, err)
		w.sleep(5500 * time.Millisecond)
		_, err = admin.ResumeTenant(ctx, "shop")
		must(t, err)
		write(t, cl, "resumed")

		_, _, err = admin.CreateTenant(ctx, "next")
		must(t, err)
		_, err = admin.ReplaceTenant(ctx, "shop", "next")
		must(t, err)
		write(t, cl, "replaced")

		stop()
		<-ended
		must(t, w.Close())
	})
}
