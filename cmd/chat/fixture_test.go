package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// fixture is the chat's server with the tenant acme, on a cluster in memory.
type fixture struct {
	rooms
	t       *testing.T
	cluster *clienttest.Cluster
	secret  string
	url     string
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T) *fixture {
	cluster := clienttest.Start(t, 1)
	f := (&fixture{t: t, cluster: cluster, secret: cluster.Tenant("acme")}).anotherServer()
	check(t, f.register(t.Context(), "Ada", "Bob", "Cy")) // so others can invite them
	return f
}

// anotherServer starts a server with a client of its own, on the same cluster.
func (f *fixture) anotherServer() *fixture {
	t := f.t
	f = &fixture{t: t, cluster: f.cluster, secret: f.secret}
	c, err := client.Open(t.Context(), client.Options{Endpoints: f.cluster.Endpoints(), Credential: f.secret, Timeout: time.Minute})
	check(t, err)
	t.Cleanup(func() { c.Close() })
	f.rooms, err = openRooms(t.Context(), c, "Welcome!")
	check(t, err)
	web := httptest.NewServer((&server{tenants: map[string]rooms{"acme": f.rooms}, log: slog.New(slog.DiscardHandler)}).handler())
	t.Cleanup(web.Close)
	f.url = web.URL
	return f
}

// post makes a call of the page, which ends with the test or after a minute.
func (f *fixture) post(action string, q request) *http.Response {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	f.t.Cleanup(cancel)
	encoded, err := json.Marshal(q)
	check(f.t, err)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, f.url+"/api/acme/"+action, bytes.NewReader(encoded))
	check(f.t, err)
	res, err := http.DefaultClient.Do(req)
	check(f.t, err)
	f.t.Cleanup(func() { res.Body.Close() })
	return res
}

// expect makes a call that must have a status, and returns its answer.
func (f *fixture) expect(status int, action string, q request) []byte {
	f.t.Helper()
	res := f.post(action, q)
	answer, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status {
		f.t.Fatalf("%s by %q in %q: status %d, want %d: %s %v", action, q.User, q.Room, res.StatusCode, status, answer, err)
	}
	return answer
}

func (f *fixture) do(action string, q request) { f.t.Helper(); f.expect(http.StatusOK, action, q) }

func ask[Answer any](f *fixture, action string, q request) (a Answer) {
	f.t.Helper()
	check(f.t, json.Unmarshal(f.expect(http.StatusOK, action, q), &a))
	return a
}

// say sends a message, whose id is its text without what an id may not contain.
func (f *fixture) say(user, room, text string) {
	f.t.Helper()
	f.do("send", request{User: user, Room: room, Text: text, ID: strings.NewReplacer(" ", "-", "@", "").Replace(text)})
}

func lines(messages []message) (all []string) {
	for _, m := range messages {
		switch {
		case m.Notice:
			all = append(all, m.Text)
		case m.Recalled:
			all = append(all, m.User+": (recalled)"+m.Text)
		case m.Edited:
			all = append(all, m.User+": "+m.Text+" (edited)")
		default:
			all = append(all, m.User+": "+m.Text)
		}
		all = append(all, annotationLines(m.Annotations)...)
	}
	return all
}

func annotationLines(annotations []annotation) (all []string) {
	for _, a := range annotations {
		if a.User == "" {
			all = append(all, a.Items...)
		} else {
			all = append(all, fmt.Sprint(a.User, " ", a.Items))
		}
	}
	return all
}

// sees checks the last page of a user's history.
func (f *fixture) sees(user, room string, want ...string) {
	f.t.Helper()
	if got := lines(ask[[]message](f, "history", request{User: user, Room: room})); !slices.Equal(got, want) {
		f.t.Errorf("%s sees in %s:\n%q, want\n%q", user, room, got, want)
	}
}

// page is a connection for events.
type page struct {
	t      *testing.T
	events *json.Decoder
}

func (f *fixture) open(q request) page { return page{f.t, json.NewDecoder(f.post("events", q).Body)} }

// until returns the next event that matches.
func (p page) until(matches func(event) bool) event {
	p.t.Helper()
	for {
		var e event
		if check(p.t, p.events.Decode(&e)); matches(e) {
			return e
		}
	}
}

func isSync(e event) bool { return e.Token != nil }

// unread returns the unread counts of the rooms that a new page of a user gets.
func (f *fixture) unread(user string) map[string]uint64 {
	f.t.Helper()
	counts := map[string]uint64{}
	for _, u := range f.open(request{User: user}).until(isSync).Updates {
		if validRoom.MatchString(u.Room) || u.Unread > 0 {
			counts[u.Room] = uint64(u.Badge)
		}
	}
	return counts
}
