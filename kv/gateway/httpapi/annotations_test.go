package httpapi_test

import (
	"bufio"
	"strings"
	"testing"
)

func TestAnnotationRoutes(t *testing.T) {
	n := start(t)
	const route, history = "/v1/annotations/room/1", "/v1/messages/room/1?user=bob&annotations"
	n.expect(404, "no such conversation", "PUT", route+"?seq=0", "Lunch")
	n.setMembers("room/1", `"set":[{"user":"ada","readOnly":true},{"user":"bob"}],"record":{}`)
	n.setMembers("room/1", `"set":[{"user":"late"}]`)
	// watch returns a function that checks the watch's next change.
	watch := func(query string) func(want string) {
		events := bufio.NewScanner(n.open("GET", "/v1/watch?"+query, nil).Body)
		return func(want string) {
			t.Helper()
			for events.Scan() && !strings.Contains(events.Text(), `"kind"`) {
			}
			if !strings.Contains(events.Text(), want) {
				t.Fatalf("%s: got %s, %v; want %s", query, events.Text(), events.Err(), want)
			}
		}
	}
	stream, bob, late, plain := watch("stream=room/1&annotations"), watch("inbox=bob&annotations"), watch("inbox=late&annotations"), watch("inbox=bob")

	version := n.expect(200, `"version"`, "PUT", route+"?user=ada&seq=1", "👍", "If-None-Match", "*").Header.Get("ETag")
	stream(`"annotation":{"seq":"1","user":"ada","value":"👍"`)
	bob(`"annotation":{"seq":"1","user":"ada","value":"👍"`)
	n.expect(412, `"conditionFailed"`, "PUT", route+"?user=ada&seq=1", "🎉", "If-None-Match", "*")
	n.expect(403, `"notMember"`, "PUT", route+"?user=eve&seq=1", "👍")
	n.expect(404, "no record 2", "PUT", route+"?user=ada&seq=2", "👍")
	n.expect(413, `"tooLarge"`, "PUT", route+"?user=ada&seq=1", strings.Repeat("x", 257))
	n.expect(400, "seq", "PUT", route, "Lunch")
	n.expect(200, `"version"`, "PUT", route+"?seq=0", "Lunch")
	for _, next := range []func(string){stream, bob, late} { // late cannot see record 1
		next(`"annotation":{"seq":"0","value":"Lunch"`)
	}
	for _, url := range []string{history, "/v1/streams/room/1?annotations"} {
		n.expect(200, `"annotations":{"items":[{"user":"ada","value":"👍"`, "GET", url, "")
		n.expect(200, `"annotation":{"value":"Lunch"`, "GET", url, "")
	}
	n.expect(200, `"annotation":{"value":"Lunch"`, "GET", "/v1/inbox?user=late&annotations", "")

	n.expect(200, `"version"`, "DELETE", route+"?user=ada&seq=1", "", "If-Match", version)
	bob(`"deleted":true`)
	n.expect(200, `"annotations":{"items":[]`, "GET", history+"&changedAfter="+strings.Trim(version, `"`), "")
	n.expect(200, `"seq":"2"`, "POST", "/v1/messages/room/1?user=late", "hi")
	plain(`"kind":"append"`)
}

func TestErasureFindsAnImportedAnnotation(t *testing.T) {
	n := start(t)
	n.setMembers("s", `"set":[{"user":"ada"}],"record":{}`)
	n.expect(200, `"version"`, "POST", "/vipkv.v1.Conversations/Annotate", `{"stream":"cw==","seq":1,"user":"gone","value":"cw==","imported":true}`)
	n.expect(200, `"items":[{"user":"gone"`, "GET", "/v1/streams/s?annotations", "")
	n.expect(200, "", "POST", "/vipkv.v1.Conversations/EraseUser", `{"user":"gone"}`)
	n.expect(200, `"items":[]`, "GET", "/v1/streams/s?annotations", "")
}

func TestRemovedMembersReactionCanBeDeleted(t *testing.T) {
	n := start(t)
	const route = "/v1/annotations/s?seq=1&user=eve"
	n.setMembers("s", `"set":[{"user":"ada"},{"user":"eve"}],"record":{}`)
	n.expect(200, `"version"`, "PUT", route, "spam")
	n.setMembers("s", `"remove":["eve"]`)
	n.expect(403, `"notMember"`, "DELETE", route, "")
	n.expect(200, `"version"`, "DELETE", route+"&imported", "")
	n.expect(200, `"items":[]`, "GET", "/v1/streams/s?annotations", "")
}
