package compat_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/version"
)

// contentsFile is the file in a sample that holds its contents, as JSON.
const contentsFile = "contents.json"

// contents lists what was written to a sample. Committed samples are never rewritten, so fields may only be added to
// these types, and an absent field must mean that the sample has no such data.
type contents struct {
	Stopped time.Time // when the last node was stopped
	Nodes   []sampleNode
	Admin   string   // credential
	Ranges  [][]byte // start keys
	Metrics []string // each as its name, its type and the names of its labels
	Tenants []*tenant

	Watched  []byte            `json:",omitempty"` // a token of the first tenant, from before the past of its stream "gone"
	Retried  []retriedAppend   `json:",omitempty"` // of the first tenant
	Metered  bool              `json:",omitempty"` // the tenant shop has a quota and usage, and new tenants have a quota
	Settings map[string]string `json:",omitempty"` // those that were set for the cluster

	Format   version.Version `json:",omitempty"`
	Events   []string        `json:",omitempty"`
	Absorbed uint64          `json:",omitempty"` // a range that has merged into its neighbour
	DeadNode uint64          `json:",omitempty"` // a node that was decommissioned and declared dead, and is not among Nodes

	Consumers string `json:",omitempty"` // the credential of the tenant from addConsumers

	Guaranteed bool `json:",omitempty"` // see addGuarantees

	Rooms *conversations `json:",omitempty"`

	Files *userFiles `json:",omitempty"` // only in testdata/files-N.tar.gz
}

type sampleNode struct {
	Dir, Client, Peer, HTTP string
	Locality                map[string]string `json:",omitempty"`
}

type tenant struct {
	Name       string
	Credential string
	Revoked    string // a credential that must not work
	Reader     string `json:",omitempty"` // a credential whose role may read only the key "counter"
	Suspended  bool
	Barrier    uint64 // timestamp of the barrier that the tenant has set
	Writes     []write
	Streams    []*stream

	Signer    []byte        `json:",omitempty"` // the file of a token key
	Placed    bool          `json:",omitempty"` // it has the samplePolicy
	Keep      time.Duration `json:",omitempty"` // the default retention
	Remembers bool          `json:",omitempty"` // it has called appendRemembered
	History   time.Duration `json:",omitempty"`
	Token     []byte        `json:",omitempty"` // of a watch on the streams with pastPrefix
	Changes   []string      `json:",omitempty"` // all after Token, sorted
}

// write is one version of a key. The writes of a key are in the order of their versions.
type write struct {
	Key, Value []byte
	Version    uint64
	Deleted    bool
	Expires    time.Time `json:",omitzero"`
	RequestID  []byte    `json:",omitempty"`
}

type stream struct {
	Name        string
	Epoch       []byte
	Floor, Last uint64
	Keep        time.Duration
	Records     []record // from Floor to Last
}

type record struct {
	Seq      uint64
	ClientID string
	Body     []byte
	Version  uint64
	State    string
}

// must ends the test on an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
