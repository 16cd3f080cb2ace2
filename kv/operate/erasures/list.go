// Package erasures keeps a tenant's erased users in a CSV file, and replays that list after a restore, a promotion or an import.
// The list lives outside the cluster, because whatever undoes an erasure would also undo its entry.
package erasures

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// listBytesMax is enough for several million users.
const listBytesMax = 256 << 20

// Entry says that a user was erased at a time.
type Entry struct {
	User string
	Time time.Time
	Line int
}

// Read returns the latest erasure of each user in a list. It fails at the first line that it does not understand.
func Read(r io.Reader) ([]Entry, error) {
	in, err := input.NewReader(r)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(input.Limit(in, listBytesMax))
	if err != nil {
		return nil, err
	}
	all, err := parse(content)
	latest, places := all[:0], map[string]int{}
	for _, e := range all {
		if i, seen := places[e.User]; !seen {
			places[e.User], latest = len(latest), append(latest, e)
		} else if e.Time.After(latest[i].Time) {
			latest[i] = e
		}
	}
	return latest, err
}

// separatorOf returns the last comma, semicolon or tab of the first line, because the user's id may have the others.
func separatorOf(content []byte) rune {
	first, _, _ := bytes.Cut(bytes.TrimSpace(content), []byte("\n"))
	first = bytes.TrimSpace(first)
	if i := bytes.LastIndexAny(first, ",;\t"); i >= 0 {
		return rune(first[i])
	}
	return ','
}

func parse(content []byte) (entries []Entry, err error) {
	if content, err = input.Text(content); err != nil {
		return nil, err
	}
	r := csv.NewReader(bytes.NewReader(content))
	r.Comma, r.FieldsPerRecord = separatorOf(content), -1
	for {
		quoted := bytes.HasPrefix(bytes.TrimLeft(content[r.InputOffset():], "\n"), []byte(`"`))
		fields, err := r.Read()
		if errors.Is(err, io.EOF) {
			return entries, nil
		} else if err != nil {
			return nil, err
		}
		for len(fields) > 0 && strings.TrimSpace(fields[len(fields)-1]) == "" {
			fields = fields[:len(fields)-1]
		}
		if len(fields) == 0 || isHeader(fields) { // lists that were joined have several headers
			continue
		}
		e, err := parseEntry(fields, quoted)
		e.Line, _ = r.FieldPos(0)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", e.Line, err)
		}
		entries = append(entries, e)
	}
}

func isHeader(fields []string) bool {
	return len(fields) == 2 && strings.EqualFold(strings.TrimSpace(fields[0]), "user") && strings.EqualFold(strings.TrimSpace(fields[1]), "time")
}

// parseEntry refuses relative times, which would erase more with each replay. It also refuses stray characters, with which a replay
// would succeed without finding the user.
func parseEntry(fields []string, quoted bool) (Entry, error) {
	if len(fields) != 2 {
		return Entry{}, fmt.Errorf("the columns must be user and time, but the line has %d", len(fields))
	}
	user := fields[0]
	if !quoted && strings.Trim(strings.TrimSpace(user), "\ufeff\u200b") != user {
		return Entry{}, fmt.Errorf("the user %+.140q begins or ends with white space; remove it, or put the id in quotes", user)
	}
	if !quoted && strings.ContainsFunc(user, unicode.IsControl) {
		return Entry{}, fmt.Errorf("the user %+.140q has a control character; remove it, or put the id in quotes", user)
	}
	at, err := input.ParseTimeIn(fields[1], nil)
	return Entry{User: user, Time: at}, cmp.Or(mvcc.ValidUser("user", user), err)
}
