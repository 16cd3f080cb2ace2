package httpapi_test

import (
	"encoding/json"
	"strconv"
	"testing"
)

func TestStreamsAreReadByTimeAndDeleted(t *testing.T) {
	n := start(t)
	const s = "/v1/streams/room"
	var page struct {
		Records []struct {
			AppendedMs int64 `json:",string"`
		}
	}
	eventually(t, "records of two milliseconds", func() bool {
		n.expect(200, "", "POST", s, "hello")
		check(t, json.Unmarshal(n.expect(200, "", "GET", s, "").body, &page))
		return page.Records[len(page.Records)-1].AppendedMs > page.Records[0].AppendedMs
	})
	last, at := strconv.Itoa(len(page.Records)), strconv.FormatInt(page.Records[len(page.Records)-1].AppendedMs, 10)
	n.expect(200, `"records":[{"seq":"`+last+`"`, "GET", s+"?since="+at, "")
	n.expect(200, `"records":[{"seq":"`+strconv.Itoa(len(page.Records)-1)+`"`, "GET", s+"?reverse&until="+at, "")
	n.expect(200, `"records":[{"seq":"`+last+`"`, "GET", s+"?since=-1h&after="+strconv.Itoa(len(page.Records)-1), "")
	for _, none := range []string{"?until=-1h", "?since=2100-01-01T00:00Z", "?since=" + at + "&before=" + last, "-none?since=-1h"} {
		n.expect(200, `"records":[]`, "GET", s+none, "")
	}
	n.expect(400, "is not a time", "GET", s+"?since=yesterday", "")
	n.expect(400, "more than once", "GET", s+"?since=-1h&since=-2h", "")
	n.expect(400, "before since", "GET", s+"?since=-1h&until=-2h", "")
	n.expect(401, "", "GET", s+"?since=-1h", "", "Authorization", "")

	n.expect(400, "If-Match", "DELETE", s, "", "If-Match", `"1"`)
	n.expect(200, `"existed":true`, "DELETE", s, "")
	n.expect(200, `"existed":false`, "DELETE", s, "")
	n.expect(200, `"streams":[]`, "GET", "/v1/streams", "")

	n.expect(200, `"operationId":"deleteStream"`, "GET", "/openapi.json", "", "Authorization", "")
}
