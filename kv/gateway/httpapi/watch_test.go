package httpapi_test

import (
	"bufio"
	"bytes"
	"net/http"
	"strings"
	"testing"
)

// Some clients note only the ids of events with data. They too can resume a watch that has had no change yet.
func TestAWatchWithoutChangesSendsItsIDWithData(t *testing.T) {
	n := start(t)
	first := n.watch("stream=room")
	if name, data := first.read(); name != "progress" || !strings.HasPrefix(data, `{"changes":[],"resolved":"`) {
		t.Fatalf("%s: %s", name, data)
	}
	n.expect(200, "", "POST", "/v1/streams/room", "meanwhile")
	n.watch("stream=room", "Last-Event-ID", first.id).expect("append room meanwhile")
}

// An EventSource gives up at any status but 200, so a transient refusal reaches it as an event.
func TestAThrottledEventSourceIsToldToReconnect(t *testing.T) {
	n := start(t)
	first := n.watch("key=ready")
	first.read()
	const target = "/v1/watch?key=ready"
	reconnect := []string{"Accept", "text/event-stream", "Last-Event-ID", first.id}
	n.expect(401, "", "GET", target, "", append(reconnect, "Authorization", "")...)

	n.expect(200, "", "POST", "/vipkv.v1.Admin/SetQuota", `{"tenant":"acme","unitsPerSecond":"1"}`,
		"Authorization", "Bearer "+n.adminSecret)
	eventually(t, "the quota", func() bool {
		n.send("PUT", "/v1/keys/k", bytes.NewReader(make([]byte, 512<<10)))
		resp := n.open("GET", target, nil, "Last-Event-ID", first.id)
		check(t, resp.Body.Close())
		return resp.StatusCode == http.StatusTooManyRequests
	})
	a := n.send("GET", target, nil, reconnect...)
	if a.StatusCode != http.StatusOK || a.Header.Get("Content-Type") != "text/event-stream" ||
		!bytes.HasPrefix(a.body, []byte("retry: ")) {
		t.Fatalf("%s %v: %s", a.Status, a.Header, a.body)
	}
	again := &events{t: t, lines: bufio.NewReader(bytes.NewReader(a.body))}
	if name, data := again.next(); name != "failure" || !strings.Contains(data, "ResourceExhausted") || again.id != first.id {
		t.Errorf("%s", a.body)
	}
}
