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
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/vipkv/vipkv/kv/tenant/position"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// listBytesMax is enough for a million users with the longest positions.
const listBytesMax = 1 << 30

const header = "user,time,position"

// Entry says that a user was erased at a time.
type Entry struct {
	User     string
	Time     time.Time
	Position string // see client.EraseReceipt; may be empty
	Line     int
}

// Read returns the erasures of each user in a list. It fails at the first line that it does not understand.
//
// Of a user's entries without a position, only the latest counts. The others all do, because they may be from different copies.
func Read(r io.Reader) ([][]Entry, error) {
	in, err := input.NewReader(r)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(input.Limit(in, listBytesMax))
	if err != nil {
		return nil, err
	}
	all, err := parse(content)
	var users [][]Entry
	userAt, entryAt := map[string]int{}, map[[2]string]int{}
	for _, e := range all {
		u, seen := userAt[e.User]
		if !seen {
			u = len(users)
			userAt[e.User], users = u, append(users, nil)
		}
		key := [2]string{e.User, e.Position}
		if i, seen := entryAt[key]; !seen {
			entryAt[key], users[u] = len(users[u]), append(users[u], e)
		} else if e.Time.After(users[u][i].Time) {
			users[u][i] = e
		}
	}
	return users, err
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
	names := strings.Split(header, ",")
	same := func(field, name string) bool { return strings.EqualFold(strings.TrimSpace(field), name) }
	return slices.EqualFunc(fields, names, same) || slices.EqualFunc(fields, names[:2], same)
}

// parseEntry refuses relative times, which would erase more with each replay. It also refuses stray characters, with which a replay
// would succeed without finding the user.
func parseEntry(fields []string, quoted bool) (Entry, error) {
	if len(fields) != 2 && len(fields) != 3 {
		return Entry{}, fmt.Errorf("the columns must be user and time, and optionally position, but the line has %d", len(fields))
	}
	user := fields[0]
	if !quoted && strings.Trim(strings.TrimSpace(user), "\ufeff\u200b") != user {
		return Entry{}, fmt.Errorf("the user %+.140q begins or ends with white space; remove it, or put the id in quotes", user)
	}
	if !quoted && strings.ContainsFunc(user, unicode.IsControl) {
		return Entry{}, fmt.Errorf("the user %+.140q has a control character; remove it, or put the id in quotes", user)
	}
	at, err := input.ParseTimeIn(fields[1], nil)
	e := Entry{User: user, Time: at}
	if len(fields) == 3 && err == nil {
		e.Position = strings.TrimSpace(fields[2])
		_, err = position.Parse(user, e.Position)
	}
	return e, cmp.Or(mvcc.ValidUser("user", user), err)
}
