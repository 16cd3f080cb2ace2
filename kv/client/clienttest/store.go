package clienttest

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"sort"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	vipkv "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// store holds the cluster's data; guarded by Cluster.mu.
type store struct {
	tenants         map[string]*tenant
	version         uint64            // the newest timestamp given out
	ahead           time.Duration     // how far the cluster's clock is ahead of the machine's
	credentialCount int               // number of credentials made
	root            *x509.Certificate // the certificate of the cluster's authority
}

type tenant struct {
	pb          *vipkvpb.Tenant // the description that the Admin service returns
	credentials []issuedCredential
	keys        map[string]*vipkvpb.Item
	deleted     map[string]uint64 // version of each key's last deletion
	locks       []*vipkvpb.Lock   // see ShowLocks
	lockOwners  map[string]string // the owner of each advisory lock, by key
	streams     map[string]*stream
	requests    map[requestKey]recordedAnswer // answers to executed writes; see once

	deletedRecords map[string]int // the last sequence number of each stream that was deleted

	changes   changeLog
	consumers map[string]*vipkvpb.RegisterConsumerRequest // by cursor
	left      map[string]map[string]uint64                // by user and stream: the version of the user's removal
	roles     map[string]role
	tokenKeys map[string]*token.PublicKey // by id
}

// issuedCredential holds a credential's secret text and its description.
type issuedCredential struct {
	text string
	info *vipkvpb.Credential
}

type stream struct {
	epoch   []byte
	floor   uint64            // the first readable sequence number
	records []*vipkvpb.Record // records[i] has number i+1; nil for those of a deleted stream
	byID    map[recordID]*vipkvpb.Record
	keepMs  int64
	keepSet bool

	members   map[string]*member // by user
	changedAt uint64             // the version of the last change that concerns the inboxes of all members

	originalTimes bool // a record has been imported with a time
}

// recordID identifies a record that has a client id.
type recordID struct{ sender, clientID string }

func idOf(rec *vipkvpb.Record) recordID { return recordID{rec.Sender, rec.ClientId} }

// requestKey identifies a write. It includes the stream, because all appends of a batch share one request id.
type requestKey struct {
	id     reqid.ID
	stream string
}

// recordedAnswer is the answer to an executed write. requestHash detects a different request that reuses the request
// id.
type recordedAnswer struct {
	requestHash [32]byte
	answer      proto.Message
}

func newStore(root *x509.Certificate) store {
	return store{tenants: make(map[string]*tenant), root: root, version: 1} // timestamps start at 1
}

// nowMs returns the cluster's time.
func (s *store) nowMs() int64 { return time.Now().Add(s.ahead).UnixMilli() }

// nextTimestamp returns a timestamp above all earlier ones.
func (s *store) nextTimestamp() uint64 {
	s.version = max(s.version+1, uint64(vipkv.MakeTimestamp(s.nowMs(), 0)))
	return s.version
}

func (s *store) createTenant(name string) (*tenant, string, error) {
	if s.tenants[name] != nil {
		return nil, "", status.Errorf(codes.AlreadyExists, "tenant %q exists", name)
	}
	t := &tenant{
		pb:         &vipkvpb.Tenant{Id: uint32(len(s.tenants) + 1), Name: name, Phase: vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE},
		keys:       make(map[string]*vipkvpb.Item),
		streams:    make(map[string]*stream),
		lockOwners: make(map[string]string),
		deleted:    make(map[string]uint64),
		requests:   make(map[requestKey]recordedAnswer),

		deletedRecords: make(map[string]int),

		changes:   newChangeLog(),
		consumers: make(map[string]*vipkvpb.RegisterConsumerRequest),
		left:      make(map[string]map[string]uint64),
		roles:     make(map[string]role),
		tokenKeys: make(map[string]*token.PublicKey),
	}
	s.tenants[name] = t
	return t, s.createCredential(t, "").text, nil
}

func (s *store) createCredential(t *tenant, label string) issuedCredential {
	s.credentialCount++
	c := issuedCredential{credentialText(s.credentialCount, s.root), &vipkvpb.Credential{
		Id: keyID(s.credentialCount), Label: label, CreatedMs: s.nowMs()}}
	t.credentials = append(t.credentials, c)
	t.pb.Credentials++
	return c
}

// writeWithID is a write request that has a request id.
type writeWithID interface {
	proto.Message
	GetRequestId() *vipkvpb.RequestId
}

// once executes a write at most once. If the request id is known, it returns the recorded answer. Otherwise it calls f
// and records the answer.
func once[T proto.Message](s *store, t *tenant, req writeWithID, f func() (T, error)) (
	answer T, duplicate bool, err error,
) {
	id, err := reqid.Parse(req.GetRequestId().GetId())
	if err == nil {
		err = id.Check(s.nowMs())
	}
	if err != nil {
		return answer, false, err
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(req)
	if err != nil {
		return answer, false, err
	}
	hash, key := sha256.Sum256(b), requestKey{id: id}
	if a, ok := req.(*vipkvpb.AppendRequest); ok {
		key.stream = string(a.Stream)
	}
	if r, ok := t.requests[key]; ok {
		if r.requestHash != hash {
			return answer, false, &rpcerr.RequestReusedError{RequestReused: &vipkvpb.RequestReused{}}
		}
		return proto.Clone(r.answer).(T), true, nil
	}
	answer, err = f()
	if err == nil {
		t.requests[key] = recordedAnswer{hash, proto.Clone(answer)}
	}
	return answer, false, err
}

func (t *tenant) put(key, value []byte, version uint64) {
	t.keys[string(key)] = &vipkvpb.Item{Key: key, Value: value, Version: version}
	t.changes.add(nil, &vipkvpb.Change{Kind: kindPut, Key: key, Value: value, Version: version})
}

func (t *tenant) delete(key []byte, version uint64) {
	if t.keys[string(key)] != nil {
		t.changes.add(nil, &vipkvpb.Change{Kind: kindDelete, Key: key, Version: version})
	}
	delete(t.keys, string(key))
	t.deleted[string(key)] = version
}

func (t *tenant) versionOf(key []byte) uint64 { return t.keys[string(key)].GetVersion() }

// lastChange returns the version of the latest write or deletion in [start, end).
func (t *tenant) lastChange(start, end []byte) (last uint64) {
	for _, item := range t.span(start, end) {
		last = max(last, item.Version)
	}
	for key, version := range t.deleted {
		if keys.Within([]byte(key), start, end) {
			last = max(last, version)
		}
	}
	return last
}

func conditionFailed(index int, actual uint64) error {
	return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{
		Index: uint32(index), ActualVersion: actual}}
}

// span returns the items of [start, end) in key order.
func (t *tenant) span(start, end []byte) []*vipkvpb.Item {
	var out []*vipkvpb.Item
	for _, item := range t.keys {
		if keys.Within(item.Key, start, end) {
			out = append(out, item)
		}
	}
	sort.Slice(out, func(i, j int) bool { return bytes.Compare(out[i].Key, out[j].Key) < 0 })
	return out
}

// head returns the state of the stream. The receiver is nil if the stream does not exist.
func (s *stream) head() *vipkvpb.HeadResponse {
	if s == nil {
		return &vipkvpb.HeadResponse{FloorSeq: 1}
	}
	n := uint64(len(s.records))
	return &vipkvpb.HeadResponse{
		Exists: true, LastSeq: n, FloorSeq: s.floor, Epoch: s.epoch, LastVersion: appendedAt(s.records[n-1]),
		KeepMs: s.keepMs, KeepSet: s.keepSet, Members: uint32(len(s.members)), OriginalTimes: s.originalTimes,
	}
}
