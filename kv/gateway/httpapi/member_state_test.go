package httpapi_test

import "testing"

func TestStateRoutes(t *testing.T) {
	n := start(t)
	const state, send, inbox = "/v1/states/room?user=bob", "/v1/messages/room?user=ada", "/v1/inbox?user=bob&badges"
	n.setMembers("room", `"set":[{"user":"ada"},{"user":"bob"}],"record":{}`)
	n.expect(200, `"seq":"2"`, "POST", send+"&notify=bob&notify=eve", "@bob")
	n.expect(200, `"seq":"3"`, "POST", send+"&thread=2&quiet&follower=bob", "reply")
	n.expect(200, `"totalBadge":2,"totalMentions":1,"totalReplies":1`, "GET", inbox, "")
	n.expect(200, `"notices":[{"seq":"2","mention":true},{"seq":"3","root":"2"}]`, "GET", inbox, "")
	n.expect(200, `"version"`, "PUT", state+"&muted&unreadFrom=1&hide=1-2", "<draft>", "If-None-Match", "*")
	n.expect(412, `"conditionFailed"`, "PUT", state, "other", "If-None-Match", "*")
	n.expect(200, `"state":{"muted":true,"unreadFrom":"1","hidden":[{"first":"1","last":"2"}],"data":"`, "GET", "/v1/members/room?states", "")
	n.expect(200, `"records":[{"seq":"3"`, "GET", "/v1/messages/room?user=bob", "")
	n.expect(200, `{}`, "DELETE", "/v1/notices/room?user=bob&thread=2", "")
	n.expect(200, `"version"`, "PUT", state+"&muted=false&unreadFrom=0&clearData", "")
	n.expect(200, `"state":{"hidden":[{"first":"1","last":"2"}],"version"`, "GET", inbox, "")
	n.expect(200, `"badge":{"count":0}`, "GET", inbox, "")
	for _, bad := range []string{"", "muted=maybe", "hide=", "hide=0", "hide=2-1", "hide=1-", "hide=-1", "hide=1,2", "unreadFrom=x"} {
		n.expect(400, `"invalidArgument"`, "PUT", state+"&"+bad, "")
	}
	n.expect(400, `"invalidArgument"`, "PUT", state+"&clearData", "draft")
	n.expect(400, `"invalidArgument"`, "DELETE", "/v1/notices/room?user=bob&thread=", "")
}
