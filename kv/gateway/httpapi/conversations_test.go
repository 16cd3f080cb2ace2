package httpapi_test

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"
)

// setMembers calls the generic route. fields is the rest of the request's JSON.
func (n *testNode) setMembers(stream, fields string) {
	n.t.Helper()
	n.expect(200, `"version"`, "POST", "/vipkv.v1.Conversations/SetMembers",
		`{"stream":"`+base64.StdEncoding.EncodeToString([]byte(stream))+`",`+fields+`}`)
}

func TestSetMembersIf(t *testing.T) {
	n := start(t)
	const route = "/vipkv.v1.Conversations/SetMembersIf"
	const invite = `{"change":{"stream":"cw==","set":[{"user":"ada"}],"record":{}},"conditions":[{"user":"ada"}]}`
	n.expect(200, `"version"`, "POST", route, invite)
	n.expect(412, `"conditionFailed"`, "POST", route, invite)
	n.expect(400, `change`, "POST", route, `{"conditions":[{"user":"ada"}]}`)
}

func TestCommitWithConversations(t *testing.T) {
	n := start(t)
	const route = "/vipkv.v1.KV/CommitWithConversations"
	const send = `"mutations":[{"key":"aw=="}],"sends":[{"stream":"cw==","user":"ada"}]`
	n.expect(403, `"notMember"`, "POST", route, `{`+send+`}`)
	n.expect(200, `"sent":[{"seq":"1"`, "POST", route, `{`+send+`,"memberChanges":[{"stream":"cw==","set":[{"user":"ada"}]}]}`)
	n.expect(412, `"conditionFailed"`, "POST", route, `{`+send+`,"memberConditions":[{"stream":"cw==","user":"ada"}]}`)
	n.expect(400, `member_conditions.stream`, "POST", route, `{"memberConditions":[{"stream":"cw==","user":"ada"}]}`)
	n.expect(400, `CommitWithConversations`, "POST", "/vipkv.v1.KV/Commit", `{`+send+`}`)
}

func TestConversationRoutes(t *testing.T) {
	n := start(t)
	const messages, members, cursors = "/v1/messages/room/1", "/v1/members/room/1", "/v1/cursors/room/1"
	n.setMembers("room/1", `"set":[{"user":"ada","data":"b3duZXI="},{"user":"bob"},{"user":"cy","readOnly":true}],"record":{}`)
	n.setMembers("room/2", `"set":[{"user":"bob"}],"record":{}`)
	sent := n.expect(200, `"seq":"2"`, "POST", messages+"?user=ada&clientId=m1&remember=1d", "helo")
	n.expect(200, `"duplicate":true`, "POST", messages+"?user=ada&clientId=m1&remember=1d", "helo")
	n.expect(200, `"seq":"3"`, "POST", messages+"?user=ada", "secret")
	n.expect(403, `"notMember"`, "POST", messages+"?user=eve", "hi")
	n.expect(403, `"readOnly"`, "POST", messages+"?user=cy", "hi")
	n.expect(400, "user", "POST", messages, "hi")
	n.expect(400, "UTF-8", "POST", messages+"?user=%FF", "hi")

	var inbox struct{ Token, At, ResumeToken string }
	check(t, json.Unmarshal(n.expect(200, `"total":2,"totalUnread":"4"`, "GET", "/v1/inbox?user=bob&sync&limit=1", "").body, &inbox))
	n.expect(200, `[{"stream":"room/2","unread":"1","lastSeq":"1"`, "GET", "/v1/inbox?user=bob&sync&limit=1&resumeToken="+inbox.ResumeToken, "")
	n.expect(200, `"lastRecord":{"seq":"3","sender":"ada","body":"secret"`, "GET", "/v1/inbox?user=bob&lastRecords", "")
	n.expect(200, `"preview":{"seq":"3","sender":"ada"`, "GET", "/v1/inbox?user=bob&badges", "")
	n.expect(200, `"totalBadge":`, "GET", "/v1/inbox?user=bob&badges", "")
	n.expect(200, `"badge":{"count":1,"preview":{"seq":"1"`, "GET", "/v1/messages/room/2?user=bob&badge", "")
	n.expect(200, `"conversations":[]`, "GET", "/v1/inbox?user=bob&wait=10ms&since="+inbox.Token, "")
	n.expect(400, "needs since", "GET", "/v1/inbox?user=bob&wait=1s", "")

	version := sent.Header.Get("ETag")
	n.expect(400, "If-Match", "PUT", messages+"?user=ada&seq=2", "hello")
	n.expect(403, `"notSender"`, "PUT", messages+"?user=bob&seq=2", "hello", "If-Match", version)
	n.expect(200, `"version"`, "PUT", messages+"?user=ada&seq=2", "hello", "If-Match", version)
	n.expect(412, `"conditionFailed"`, "PUT", messages+"?user=ada&seq=2", "again", "If-Match", version)
	n.expect(400, "seq", "DELETE", messages+"?user=ada", "")
	n.expect(400, "If-Match", "DELETE", messages+"?user=ada&seq=3", "", "If-Match", version)
	n.expect(200, `"version"`, "DELETE", messages+"?user=ada&seq=3", "")
	n.expect(200, `[{"seq":"2","sender":"ada","clientId":"m1","body":"hello"`, "GET", messages+"?user=bob&changedAfter="+inbox.At, "")
	n.expect(200, `"more":true,"resumeSeq":"3"`, "GET", messages+"?user=bob&reverse&limit=1", "")

	n.expect(200, `{"readSeq":"2","unread":"1"}`, "PUT", cursors+"?user=bob&seq=2", "")
	n.expect(200, `{"readSeq":"3","unread":"0"}`, "PUT", cursors+"?user=bob", "")
	n.expect(400, "unknown parameter", "PUT", cursors+"?user=cy&sq=1", "")
	n.expect(200, `[{"user":"ada","firstSeq":"1","readSeq":"3","data":"owner"}]`, "GET", members+"?limit=1", "")
	n.expect(200, `[{"user":"cy","firstSeq":"1","readSeq":"0","readOnly":true}]`, "GET", members+"?resumeToken=Ym9i", "")

	events := bufio.NewScanner(n.open("GET", "/v1/watch?stream=room/2&members&cursors", nil).Body)
	await := func(text string) {
		t.Helper()
		for events.Scan() {
			if strings.Contains(events.Text(), text) {
				return
			}
		}
		t.Fatal("no event has", text, events.Err())
	}
	n.expect(200, "", "PUT", "/v1/cursors/room/2?user=bob", "")
	await(`"member":{"user":"bob","readSeq":"1"}`)
	n.setMembers("room/2", `"remove":["bob"]`)
	await(`"member":{"user":"bob"},"removed":true`)
	n.expect(200, `{"stream":"room/2","left":true}`, "GET", "/v1/inbox?user=bob&since="+inbox.Token, "")
}
