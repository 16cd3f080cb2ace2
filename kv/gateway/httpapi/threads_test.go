package httpapi_test

import "testing"

func TestThreadRoutes(t *testing.T) {
	n := start(t)
	const messages = "/v1/messages/room?user=ada"
	n.setMembers("room", `"set":[{"user":"ada"}],"record":{}`)
	n.expect(200, `"seq":"2"`, "POST", messages+"&thread=1&quiet&label=a&label=%3Cb%3E&expectLastSeq=1", "reply")
	n.expect(409, `"streamConflict"`, "POST", messages+"&expectLastSeq=1", "late")
	n.expect(200, `"seq":"3"`, "POST", messages+"&keepCursor", "later")
	n.expect(200, `"readSeq":"0"`, "GET", "/v1/members/room", "")
	n.expect(200, `"thread:1"],"quiet":true}]`, "GET", messages+"&thread=1", "")
	n.expect(200, `"threads":[{"root":"1","replies":1,"lastReplySeq":"2"`, "GET", messages+"&replies&hideReplies", "")
	n.expect(200, `"records":[{"seq":"2"`, "GET", messages+"&label=a&sender=ada&since=-5m", "")
	n.expect(200, `"records":[]`, "GET", messages+"&until=2020-01-01T00:00:00Z", "")
	for _, bad := range []string{"thread=0", "thread=x", "thread=1&label=a", "label=thread:x", "since=soon", "since=-1m&until=-2m"} {
		n.expect(400, `"invalidArgument"`, "GET", messages+"&"+bad, "")
	}
	for _, bad := range []string{"label=", "label=%FF", "label=a&label=a", "thread=1&label=thread:2"} {
		n.expect(400, `"invalidArgument"`, "POST", messages+"&"+bad, "")
	}
}
