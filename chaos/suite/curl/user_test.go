//go:build integration

package curl

import (
	"encoding/base64"
	"regexp"
	"strings"
	"testing"
)

func (d *demo) vipkv(credential, command string) string {
	d.t.Helper()
	args := append(strings.Fields(command), "--endpoints", strings.Join(d.Endpoints, ","), "--credential", credential, "--timeout", "1m")
	return strings.TrimSpace(string(d.run(d.binary, args...)))
}

func TestIntegrationUsersTokenReachesOnlyHerRooms(t *testing.T) {
	d := startDemo(t)
	d.vipkv(d.AdminCredential, "tenant role set demo user --allow member:room/")
	d.vipkv(d.AdminCredential, "tenant token-key create demo key")
	for _, command := range []string{
		"conversation add room/ours bob", "conversation send room/ours secret-before-ada --user bob",
		"conversation add room/ours ada", "conversation send room/ours welcome --user bob",
		"conversation add room/bobs bob", "conversation send room/bobs secret-of-bob --user bob",
		"conversation add staff ada --message secret-outside-the-role", "kv put room/key secret-value",
	} {
		d.vipkv(d.Credential, command)
	}
	token, calls := d.vipkv(d.Credential, "token sign key --role user --user ada --expires 15m"), 0
	// expect sends a request to each node in turn, and returns the answer. No answer may contain a secret.
	expect := func(status, text, request string) string {
		t.Helper()
		parts := strings.SplitN(request, " ", 3)
		args := []string{"-w", "%{http_code}", "-X", parts[0], d.APIs[calls%len(d.APIs)] + parts[1]}
		if calls++; len(parts) == 3 {
			args = append(args, "--data-raw", parts[2])
		}
		answer := string(d.curl(token, args...))
		if !strings.HasSuffix(answer, status) || !strings.Contains(answer, text) || strings.Contains(answer, "secret") {
			t.Errorf("%s: got %s, want %s with %s", request, answer, status, text)
		}
		return answer
	}
	stream := func(name string) string { return `"stream":"` + base64.StdEncoding.EncodeToString([]byte(name)) + `"` }

	expect("200", `"total":1,"totalUnread":"1"`, "GET /v1/inbox?lastRecords")
	expect("200", `"records":[{"seq":"3","sender":"bob","body":"welcome"`, "GET /v1/messages/room/ours")
	expect("200", `"records":[{"seq":"3"`, "GET /v1/messages/room/ours?changedAfter=1")
	expect("200", `"records":[]`, "GET /v1/messages/room/ours?reverse&before=3")
	expect("200", `"seq":"4"`, "POST /v1/messages/room/ours hello")
	expect("200", `"sender":"ada"`, "GET /v1/messages/room/ours?after=3")
	expect("200", `"version"`, "DELETE /v1/messages/room/ours?seq=4")
	expect("200", `"unread":"0"`, "PUT /v1/cursors/room/ours")
	expect("200", `"user":"bob"`, "GET /v1/members/room/ours")
	expect("403", "notSender", "DELETE /v1/messages/room/ours?seq=3")

	// memberCalls has each call of a member, on a conversation and with a suffix for the query.
	memberCalls := func(name, query string) []string {
		return []string{"GET /v1/messages/" + name + "?" + query, "POST /v1/messages/" + name + "?" + query + " hi",
			"DELETE /v1/messages/" + name + "?seq=2&" + query, "PUT /v1/cursors/" + name + "?" + query, "GET /v1/members/" + name + "?" + query}
	}
	callID := regexp.MustCompile(`"callId":"[0-9a-f]{16}"`) // each call has another
	for i, request := range memberCalls("room/bobs", "") {
		existing, missing := expect("403", "notMember", request), expect("403", "notMember", memberCalls("room/none", "")[i])
		if callID.ReplaceAllString(existing, "id") != callID.ReplaceAllString(missing, "id") {
			t.Errorf("%s tells whether the room exists: %s, %s", request, existing, missing)
		}
		expect("403", "may not", memberCalls("room/bobs", "user=bob")[i])
		expect("403", "may not", memberCalls("staff", "")[i])
	}
	for _, request := range []string{
		"GET /v1/inbox?user=bob", "GET /v1/streams/room/ours", "POST /v1/streams/room/ours hi", "DELETE /v1/streams/room/ours",
		"GET /v1/streams?prefix=room/", "GET /v1/watch?stream=room/ours&initialState", "GET /v1/keys/room/key",
		"POST /vipkv.v1.Conversations/History {" + stream("room/bobs") + `,"user":"bob"}`,
		"POST /vipkv.v1.Conversations/SetMembers {" + stream("room/bobs") + `,"set":[{"user":"ada"}]}`,
		"POST /vipkv.v1.Conversations/SetMembers {" + stream("room/ours") + `,"set":[{"user":"ada","firstSeq":"1"}]}`,
		`POST /vipkv.v1.Conversations/EraseUser {"user":"bob"}`,
		"POST /vipkv.v1.Streams/Head {" + stream("room/bobs") + "}",
	} {
		expect("403", "may not", request)
	}
	if got := d.vipkv(d.Credential, "stream head room/bobs --json"); !strings.Contains(got, `"last_seq":2,`) || !strings.Contains(got, `"members":1`) {
		t.Errorf("the refused calls have changed Bob's room: %s", got)
	}

	d.vipkv(d.Credential, "conversation remove room/ours ada")
	for _, request := range memberCalls("room/ours", "") {
		expect("403", "notMember", request)
	}
	expect("200", `"conversations":[]`, "GET /v1/inbox")
}
