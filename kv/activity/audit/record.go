package audit

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/invariant"
)

const (
	formatVersion = 1
	macField      = `,"mac":"`
	macSuffixLen  = len(macField) + 2*sha256.Size + len(`"}`)
)

// ID identifies a record among those of one node.
type ID struct {
	// Run is the time at which the node's process started, in milliseconds since 1970. It grows with each start.
	Run int64 `json:"run"`
	// Seq counts the records of a run, from 1.
	Seq uint64 `json:"seq"`
}

func (id ID) String() string { return fmt.Sprintf("%d/%d", id.Run, id.Seq) }

func (id ID) compare(other ID) int {
	return cmp.Or(cmp.Compare(id.Run, other.Run), cmp.Compare(id.Seq, other.Seq))
}

// Record is the content of a line. Most fields are those of act.Act.
type Record struct {
	Version int       `json:"v"`
	Time    time.Time `json:"time"`
	Node    uint64    `json:"node"`
	ID
	Kind       act.Kind          `json:"kind"`
	Act        string            `json:"act"`
	Outcome    string            `json:"outcome,omitempty"`
	Of         uint64            `json:"of,omitempty"`
	Tenant     string            `json:"tenant,omitempty"`
	TenantID   uint32            `json:"tenant_id,omitempty"`
	Credential string            `json:"credential,omitempty"`
	Role       string            `json:"role,omitempty"`
	From       string            `json:"from,omitempty"`
	Details    map[string]string `json:"details,omitempty"`
	// Repeats is the number of further acts that this record sums up. They happened since the time Since.
	Repeats uint64    `json:"repeats,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	// Tenants has the values of TenantLabel that a sum of routine acts names for the first time in a day (gate version.Corrections).
	Tenants []string `json:"tenants,omitempty"`
	// After is the last record of the previous run. Only the first record of a run has it.
	After ID `json:"after,omitzero"`
	// Extents are set only in a manifest.
	Extents []Extent `json:"extents,omitempty"`
	Prev    string   `json:"prev,omitempty"`
	MAC     string   `json:"mac,omitempty"`
}

// Extent describes the cluster's copy of one node's records.
type Extent struct {
	Node  uint64 `json:"node"`
	First ID     `json:"first"`
	Last  ID     `json:"last"`
	// From and To are the positions of First and Last in the stream. From is above 1 if older records have expired.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// Parse decodes a line. It does not check that the line is authentic.
func Parse(line []byte) (Record, error) {
	var r Record
	if err := json.Unmarshal(line, &r); err != nil {
		return Record{}, fmt.Errorf("not an audit record: %w", err)
	}
	if r.Version != formatVersion {
		return Record{}, fmt.Errorf("an audit record has version %d; this program reads version %d", r.Version, formatVersion)
	}
	return r, nil
}

// Key signs and checks records.
type Key struct{ secret []byte }

// NewKey derives the key from the keyfile's pepper, which outlasts the replacement of a root key.
func NewKey(pepper []byte) Key { return Key{Key{pepper}.sum([]byte("vipkv/audit/v1"))} }

func (k Key) sum(b []byte) []byte {
	h := hmac.New(sha256.New, k.secret)
	h.Write(b)
	return h.Sum(nil)
}

// seal returns the line of a record, without a line end, and its MAC. The MAC covers all bytes before its field.
func (k Key) seal(r Record) (line []byte, mac string) {
	r.Version, r.MAC = formatVersion, ""
	r.Time, r.Since = r.Time.UTC().Truncate(time.Microsecond), r.Since.UTC().Truncate(time.Microsecond)
	line, err := json.Marshal(r)
	if err != nil {
		invariant.Broken("encode an audit record: %v", err)
	}
	line = line[:len(line)-1]
	mac = hex.EncodeToString(k.sum(line))
	return append(line, macField+mac+`"}`...), mac
}

// Authentic reports whether the line was made with this key, and is unchanged.
func (k Key) Authentic(line []byte) bool {
	n := len(line) - macSuffixLen
	return n > 0 && hmac.Equal(line[n:], []byte(macField+hex.EncodeToString(k.sum(line[:n]))+`"}`))
}

// Lines splits the content of a node's audit file. It omits an incomplete last line, which a crash may leave.
func Lines(content []byte) [][]byte {
	lines := bytes.Split(content, []byte("\n"))
	return lines[:len(lines)-1]
}

func recordOf(a act.Act, now time.Time) Record {
	return Record{Time: now, Kind: a.Kind, Act: a.Name, Outcome: a.Outcome, Of: a.Of, Tenant: a.Tenant,
		TenantID: uint32(a.TenantID), Credential: a.Credential, Role: a.Role, From: a.From, Details: withUser(a.Details, a.User)}
}

// withUser adds a user's pseudonym to the details of a record.
func withUser(details map[string]string, user string) map[string]string {
	if user == "" {
		return details
	}
	all := map[string]string{"user": user}
	maps.Copy(all, details)
	return all
}
