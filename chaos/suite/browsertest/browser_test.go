//go:build integration

package browsertest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// The expression keeps the first page busy, so that the second page arrives before the answer does.
func TestIntegrationWaitOutlastsANavigation(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, `<form><input name="user" value="Ada"></form>`)
	}))
	t.Cleanup(server.Close)
	b := Start(t)
	for range 3 {
		b.Open(server.URL)
		Eval[bool](b, "document.forms[0].submit(); true")
		b.Wait(time.Minute, "location.search || (() => { for (const end = Date.now() + 500; Date.now() < end;); })()")
		if query := Eval[string](b, "location.search"); query != "?user=Ada" {
			t.Fatalf("Wait returned on a page with the query %q", query)
		}
	}
}
