package httpapi_test

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

func TestKeysAreBytes(t *testing.T) {
	n := start(t)
	photo := make([]byte, 1<<20)
	_, _ = rand.Read(photo)
	for path, key := range map[string]string{
		"a//b": "a//b", "a/b": "a/b", "a/../c/": "a/../c/", "/x": "/x", "%2Fy%25+%20%3F": "/y%+ ?", "%00%FF": "\x00\xff", "é": "é",
	} {
		photo = photo[1:]
		var body io.Reader = bytes.NewReader(photo)
		if key == "a/b" {
			body = io.MultiReader(body) // of unknown size
		}
		put := n.send("PUT", "/v1/keys/"+path, body)
		got := n.send("GET", "/v1/keys/"+path, nil)
		item, err := n.tenant.Get(t.Context(), []byte(key))
		if err != nil || !bytes.Equal(item.Value, photo) || !bytes.Equal(got.body, photo) {
			t.Errorf("%s: %s, %s, %v", path, put.Status, got.Status, err)
		}
		if h := got.Header; h.Get("ETag") != put.Header.Get("ETag") || h.Get("Content-Type") != "application/octet-stream" ||
			h.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: %v", path, h)
		}
	}
	n.expect(200, "", "PUT", "/v1/keys/empty", "")
	if a := n.expect(200, "", "GET", "/v1/keys/empty", ""); len(a.body) > 0 {
		t.Errorf("%q", a.body)
	}
	if a := n.expect(200, "", "HEAD", "/v1/keys/ready", ""); a.ContentLength != 3 {
		t.Error(a.Header)
	}
}

func TestConditionsAndOptions(t *testing.T) {
	n := start(t)
	const k = "/v1/keys/k"
	first := n.expect(200, "", "PUT", k, "one", "If-None-Match", "*").Header.Get("ETag")
	n.expect(412, "conditionFailed", "PUT", k, "two", "If-None-Match", "*")
	second := n.expect(200, "", "PUT", k+"?ttl=1h", "two", "If-Match", first).Header.Get("ETag")
	n.expect(412, "", "PUT", k, "lost", "If-Match", first)
	n.expect(412, "", "DELETE", k, "", "If-Match", first)
	n.expect(412, "", "GET", k, "", "If-Match", first)
	for _, header := range [][]string{{"If-Match", `"0"`}, {"If-Match", ""}, {"If-Match", "*"}, {"If-None-Match", first},
		{"Content-Encoding", "gzip"}, {"Content-Range", "bytes 0-3/8"}, {"If-Unmodified-Since", "Sat, 29 Oct 1994 19:43:31 GMT"}} {
		n.expect(400, header[0], "PUT", k, "lost", header...)
	}
	for _, query := range []string{"tll=1h", "ttl=0", "ttl=", "ttl=5", "ttl=1h&ttl=2h", "ttl=%zz", "If-Match=1"} {
		n.expect(400, "InvalidArgument", "PUT", k+"?"+query, "lost")
	}
	n.expect(400, "body", "DELETE", k, `{"ifVersion":"1"}`)
	n.expect(400, "If-None-Match", "DELETE", k, "", "If-None-Match", "*")
	if a := n.expect(200, "two", "GET", k, "", "If-None-Match", first); a.Header.Get("Vipkv-Expires-Ms") == "" {
		t.Error(a.Header)
	}
	n.expect(304, "", "GET", k, "", "If-None-Match", first+", W/"+second)
	n.expect(200, "one", "GET", k+"?at="+strings.Trim(first, `"`), "")
	n.expect(200, "", "DELETE", k, "", "If-Match", second)
	n.expect(404, "NotFound", "GET", k, "")
}

func TestTextForBytesIsToldOfBase64(t *testing.T) {
	start(t).expect(400, "base64", "POST", "/vipkv.v1.KV/Get", `{"key":"a:b"}`)
}

func TestListsAndStreams(t *testing.T) {
	n := start(t)
	n.expect(200, "", "PUT", "/v1/keys/p/a", "<é>")
	n.expect(200, "", "PUT", "/v1/keys/p/%FF", "\xfe")
	var page struct{ ResumeToken string }
	check(t, json.Unmarshal(n.expect(200, `[{"key":"p/a","value":"<é>",`, "GET", "/v1/keys?prefix=p/&limit=1", "").body, &page))
	n.expect(200, `[{"keyBase64":"cC//","valueBase64":"/g==",`, "GET", "/v1/keys?prefix=p/&resumeToken="+page.ResumeToken, "")
	n.expect(200, `[{"key":"ready","version"`, "GET", "/v1/keys?keysOnly&reverse=true", "")
	n.expect(200, `"items":[]`, "GET", "/v1/keys?prefix=none", "")

	const s = "/v1/streams/rooms//a"
	n.expect(200, `"seq":"1"`, "POST", s+"?clientId=m1&expectLastSeq=0", "hello")
	n.expect(200, `"duplicate":true`, "POST", s+"?clientId=m1&expectLastSeq=0", "hello")
	n.expect(409, "streamConflict", "POST", s+"?expectLastSeq=0", "late")
	n.expect(400, "UTF-8", "POST", s+"?clientId=%FF", "bad")
	n.expect(200, `"seq":"2"`, "POST", s, "\xff")
	n.expect(200, `[{"seq":"1","clientId":"m1","body":"hello",`, "GET", s, "")
	n.expect(200, `[{"seq":"2","bodyBase64":"/w==",`, "GET", s+"?after=1", "")
	n.expect(200, `"seq":"1"`, "POST", "/v1/streams/rooms/b", "")
	check(t, json.Unmarshal(n.expect(200, `[{"stream":"rooms//a","lastSeq":"2"`, "GET", "/v1/streams?prefix=rooms/&limit=1", "").body, &page))
	n.expect(200, `[{"stream":"rooms/b"`, "GET", "/v1/streams?prefix=rooms/&resumeToken="+page.ResumeToken, "")
}

// events reads server-sent events as a browser does.
type events struct {
	t     *testing.T
	lines *bufio.Reader
	id    string // Last-Event-ID
}

func (n *testNode) watch(query string, headers ...string) *events {
	n.t.Helper()
	resp := n.open("GET", "/v1/watch?"+query, nil, headers...)
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "text/event-stream" {
		n.t.Fatal(resp.Status, resp.Header)
	}
	return &events{t: n.t, lines: bufio.NewReader(resp.Body)}
}

// next is like read, but skips the events named progress.
func (e *events) next() (name, data string) {
	for {
		if name, data = e.read(); name != "progress" {
			return name, data
		}
	}
}

// read returns the next event with data. Both results are empty at the end of the stream.
func (e *events) read() (name, data string) {
	for {
		line, err := e.lines.ReadString('\n')
		if err == io.EOF {
			return "", ""
		}
		check(e.t, err)
		switch field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); {
		case field == "id":
			e.id = value
		case field == "event":
			name = value
		case field == "data":
			data = value
		case line == "\n" && data != "":
			return name, data
		}
	}
}

// expect reads until it has as many changes as want has, and compares their kinds, names and contents.
func (e *events) expect(want ...string) {
	e.t.Helper()
	var got []string
	for len(got) < len(want) {
		var event struct {
			Changes []struct {
				Kind, Key, Value, Stream string
				Record                   struct{ Body string }
			}
		}
		name, data := e.next()
		if name != "" || json.Unmarshal([]byte(data), &event) != nil {
			e.t.Fatalf("event %q: %q", name, data)
		}
		for _, c := range event.Changes {
			got = append(got, c.Kind+" "+c.Key+c.Stream+" "+c.Value+c.Record.Body)
		}
	}
	if strings.Join(got, "|") != strings.Join(want, "|") {
		e.t.Fatalf("got %q, want %q", got, want)
	}
}

func TestWatchResumesByLastEventID(t *testing.T) {
	n := start(t)
	n.expect(200, "", "POST", "/v1/streams/room", "one")
	first := n.watch("stream=room&initialState")
	first.expect("append room one")
	const forged = "two\n\nid: AAAA\r\ndata: {}\n\n"
	n.expect(200, "", "POST", "/v1/streams/room", forged)
	first.expect("append room " + forged)
	n.expect(200, "", "POST", "/v1/streams/room", "three")
	n.expect(200, "", "POST", "/v1/streams/room", "four")
	again := n.watch("stream=room&initialState", "Last-Event-ID", first.id)
	n.expect(200, "", "POST", "/v1/streams/room", "five")
	again.expect("append room three", "append room four", "append room five")

	key := n.watch("key=k")
	n.expect(200, "", "PUT", "/v1/keys/kk", "other")
	n.expect(200, "", "PUT", "/v1/keys/k", "v")
	n.expect(200, "", "DELETE", "/v1/keys/k", "")
	key.expect("put k v", "delete k ")

	n.expect(400, "exactly one", "GET", "/v1/watch", "")
	n.expect(400, "must not be empty", "GET", "/v1/watch?key=", "")
	n.expect(400, "token", "GET", "/v1/watch?key=k", "", "Last-Event-ID", first.id)
	n.expect(401, "", "GET", "/v1/watch?key=k", "", "Authorization", "")
	n.stop()
	if name, data := key.next(); data != "" { // and the stream has ended cleanly, so the node did not wait for it
		t.Errorf("%s: %s", name, data)
	}
}

func TestWatchEndsWhenItsCredentialIsRevoked(t *testing.T) {
	n := start(t)
	owner := client.Owner{Tenant: "acme"}
	c, err := n.admin.Admin().CreateCredential(t.Context(), owner, "")
	check(t, err)
	e := n.watch("prefix=", "Authorization", "Bearer "+c.Credential)
	check(t, n.admin.Admin().RevokeCredential(t.Context(), owner, c.Info.Id))
	if name, data := e.next(); name != "failure" || !strings.Contains(data, "Unauthenticated") {
		t.Errorf("%s: %s", name, data)
	}
}
