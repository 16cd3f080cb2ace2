package httpapi_test

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestRoutesTakeAnEpoch(t *testing.T) {
	n := start(t)
	n.setMembers("s", `"set":[{"user":"ada"}],"record":{}`)
	var sent struct{ Epoch string }
	if err := json.Unmarshal(n.expect(200, `"epoch"`, "POST", "/v1/messages/s?user=ada", "hi").body, &sent); err != nil {
		t.Fatal(err)
	}
	n.expect(200, sent.Epoch, "GET", "/v1/streams/s", "")
	for _, route := range []string{"GET /v1/streams/s?", "POST /v1/streams/s?", "GET /v1/messages/s?user=ada&",
		"DELETE /v1/messages/s?user=ada&seq=2&", "PUT /v1/annotations/s?seq=2&"} {
		method, target, _ := strings.Cut(route, " ")
		n.expect(400, "16 bytes", method, target+"epoch=AAAA", "")
		n.expect(409, "not the stream's epoch", method, target+"epoch="+strings.Repeat("A", 22), "")
		n.expect(200, "", method, target+"epoch="+sent.Epoch, "")
	}
}
