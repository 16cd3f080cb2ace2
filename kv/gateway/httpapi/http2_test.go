package httpapi_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/admission"
)

// startHTTP2 is start with a client of HTTP/2. The test fails if that needs a second connection.
func startHTTP2(t *testing.T) *testNode {
	n := start(t)
	var connected atomic.Bool
	transport := n.http.Transport.(*http.Transport)
	transport.ForceAttemptHTTP2, transport.HTTP2 = true, &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if connected.Swap(true) {
			t.Error("the client needs another connection")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	return n
}

func TestWatchesAndCallsShareAConnection(t *testing.T) {
	n := startHTTP2(t)
	var watches []*events
	for range 10 {
		watches = append(watches, n.watch("stream=room"))
	}
	n.expect(413, "", "PUT", "/v1/keys/k", strings.Repeat("x", 2<<20))
	n.expect(401, "Unauthenticated", "GET", "/v1/keys/k", "", "Authorization", "")
	n.expect(200, "", "HEAD", "/v1/keys/ready", "")
	n.expect(200, "openapi", "GET", "/openapi.json", "")
	for body, want := range map[string]int{"": 200, "x": 400} { // of unknown length
		if a := n.send("DELETE", "/v1/keys/k", io.MultiReader(strings.NewReader(body))); a.StatusCode != want {
			t.Errorf("a deletion with the body %q: %d %s", body, a.StatusCode, a.body)
		}
	}
	n.expect(200, "", "POST", "/v1/streams/room", "hello")
	for _, w := range watches {
		w.expect("append room hello")
	}
}

// Behind a proxy, one page's expired token must not cost all others their connection.
func TestARefusedUploadKeepsAnAuthenticatedConnection(t *testing.T) {
	n := startHTTP2(t)
	n.expect(200, "", "PUT", "/v1/keys/k", "v")
	for range 10 {
		n.expect(401, "Unauthenticated", "PUT", "/v1/keys/k", strings.Repeat("x", 512<<10), "Authorization", "")
		n.expect(200, "", "PUT", "/v1/keys/k", "v")
	}
}

func TestAnUnreadAnswerEndsOnlyItsStream(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: the limits for reading and writing must pass")
	}
	n := startHTTP2(t)
	n.expect(200, "", "PUT", "/v1/keys/k", strings.Repeat("x", 1<<20))
	watch, unread := n.watch("stream=room"), n.open("GET", "/v1/keys/k", nil)
	for began := time.Now(); time.Since(began) < admission.StallTimeout*5/4; {
		watch.read() // its progress
	}
	if _, err := io.ReadAll(unread.Body); err == nil {
		t.Error("the node has kept the answer")
	}
	n.expect(200, "", "POST", "/v1/streams/room", "hello")
	watch.expect("append room hello")
}
