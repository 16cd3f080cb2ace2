package httpapi_test

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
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
	n.watch("stream=room&lastEventId=" + first.id).expect("append room meanwhile")
	n.expect(400, "lastEventId", "GET", "/v1/watch?stream=room&lastEventId=!", "")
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
	var again *events
	eventually(t, "the quota", func() bool {
		n.send("PUT", "/v1/keys/k", bytes.NewReader(make([]byte, 512<<10)))
		plain := n.open("GET", target, nil, "Last-Event-ID", first.id)
		check(t, plain.Body.Close())
		again = n.watch("key=ready", reconnect...) // fails unless the status is 200
		begins, err := again.lines.Peek(len("retry: "))
		check(t, err)
		return plain.StatusCode == http.StatusTooManyRequests && string(begins) == "retry: "
	})
	if name, data := again.next(); name != "failure" || !strings.Contains(data, "ResourceExhausted") || again.id != first.id {
		t.Errorf("%s with the id %q: %s", name, again.id, data)
	}
}

func TestAnInboxAsServerSentEvents(t *testing.T) {
	n := start(t)
	_, err := n.tenant.SetMembers(t.Context(), "room", client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}},
		Record: &client.Record{}})
	check(t, err)
	ada := n.watch("inbox=ada")
	if name, data := ada.read(); name != "sync" || !strings.HasPrefix(data, `{"resolved":"`) || ada.id == "" {
		t.Fatalf("%s with the id %q: %s", name, ada.id, data)
	}
	_, err = n.tenant.Send(t.Context(), "room", "bob", client.Record{Body: []byte("hello")}, client.SendOptions{})
	check(t, err)
	ada.expect("append room hello")
	if name, _ := n.watch("inbox=ada", "Last-Event-ID", ada.id).read(); name != "sync" {
		t.Errorf("a reconnection begins with %q", name)
	}
	if name, _ := n.watch("inbox=ada&lastEventId=" + ada.id).read(); name != "sync" {
		t.Errorf("a polyfill's reconnection begins with %q", name)
	}
	n.expect(400, "must not be empty", "GET", "/v1/watch?inbox=", "")
	n.expect(400, "unknown parameter", "GET", "/v1/watch?inbox=ada&stream=room", "")
	n.expect(401, "", "GET", "/v1/watch?inbox=ada", "", "Authorization", "")
	n.stop()
	if name, data := ada.next(); name != "failure" || !strings.Contains(data, "Unavailable") {
		t.Errorf("at the node's stop: %s: %s", name, data)
	}
}
