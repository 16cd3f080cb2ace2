package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// SystemKV is the key-value store for the records of this package. It gives access to the keys of tenant 0, but not to
// that tenant's streams. Reads see every write that was acknowledged before they began. tenanttest has an in-memory
// implementation; every implementation passes tenanttest.RunSystemKV.
type SystemKV interface {
	// Get returns the value and its version, which is not 0. found is false when the key does not exist.
	Get(ctx context.Context, key string) (value []byte, version uint64, found bool, err error)
	// Scan returns all keys with the prefix, in order, from one snapshot. The prefix must not be empty.
	Scan(ctx context.Context, prefix string) ([]Item, error)
	// ScanSpan returns the keys of a span, in order, from one snapshot.
	ScanSpan(ctx context.Context, s Span) ([]Item, error)
	// Commit checks all conditions and, if they hold, makes all mutations atomically. Otherwise it writes nothing and
	// returns a *rpcerr.ConditionFailedError with the index of a failed condition. After a *rpcerr.AmbiguousError it is
	// unknown whether the mutations were made.
	Commit(ctx context.Context, conditions []Condition, mutations []Mutation) error
}

// Span selects the keys from Start up to, but not including, End. Neither may be empty.
type Span struct {
	Start, End string
	Limit      int  // the most keys to return; 0: all
	KeysOnly   bool // leave Item.Value empty
}

// PrefixSpan returns the span of all keys with a prefix, which must be ASCII and not empty.
func PrefixSpan(prefix string) Span {
	end := []byte(prefix)
	end[len(end)-1]++
	return Span{Start: prefix, End: string(end)}
}

// Item is a key with its value and version, as Scan returns it.
type Item struct {
	Key     string
	Value   []byte
	Version uint64
}

// Condition holds if the key has the version, or does not exist when Version is 0.
type Condition struct {
	Key     string
	Version uint64
}

// Mutation sets or deletes a key. A Commit has at most one mutation per key.
type Mutation struct {
	Key    string
	Value  []byte
	Delete bool
}

const (
	idPrefix           = "tenant/id/"
	namePrefix         = "tenant/name/"
	credentialPrefix   = "tenant/cred/"
	apiKeyPrefix       = "apikey/"
	deletionPrefix     = "tenant/deletion/"
	rolePrefix         = "tenant/role/"
	tokenKeyListPrefix = "tenant/tokenkey/"
	tokenKeyPrefix     = "tokenkey/"
	allocKey           = "alloc/tenant"
)

func idKey(t proto.TenantID) string {
	if t == keys.InternalTenant {
		return internalKey
	}
	return fmt.Sprintf("%s%010d", idPrefix, t)
}

// RecordKey returns the key of a tenant's record, which exists until its deletion is complete.
func RecordKey(t proto.TenantID) string { return idKey(t) }

func nameKey(name string) string { return namePrefix + name }

func deletionKey(t proto.TenantID) string { return fmt.Sprintf("%s%010d", deletionPrefix, t) }

// parseDeletionKey is the inverse of deletionKey.
func parseDeletionKey(key string) (proto.TenantID, error) {
	id, err := parseID(strings.TrimPrefix(key, deletionPrefix))
	if err != nil {
		return 0, fmt.Errorf("%q is not the key of a deletion", key)
	}
	return id, nil
}

// parseID parses the decimal tenant id in a key.
func parseID(text string) (proto.TenantID, error) {
	id, err := strconv.ParseUint(text, 10, 32)
	return proto.TenantID(id), err
}

func apiKeyRecordKey(keyID string) string { return apiKeyPrefix + keyID }

func credentialPrefixOf(t proto.TenantID) string {
	return fmt.Sprintf("%s%010d/", credentialPrefix, t)
}

func credentialKey(t proto.TenantID, keyID string) string { return credentialPrefixOf(t) + keyID }

func rolePrefixOf(t proto.TenantID) string { return fmt.Sprintf("%s%010d/", rolePrefix, t) }

func roleKey(t proto.TenantID, name string) string { return rolePrefixOf(t) + name }

func tokenKeyRecordKey(id string) string { return tokenKeyPrefix + id }

func tokenKeyListPrefixOf(t proto.TenantID) string {
	return fmt.Sprintf("%s%010d/", tokenKeyListPrefix, t)
}

// parseCredentialKey is the inverse of credentialKey.
func parseCredentialKey(key string) (t proto.TenantID, keyID string, err error) {
	id, keyID, ok := strings.Cut(strings.TrimPrefix(key, credentialPrefix), "/")
	if t, err = parseID(id); !ok || err != nil {
		return 0, "", fmt.Errorf("%q is not the key of a credential", key)
	}
	return t, keyID, nil
}

// getRecord reads a record. version is 0 if it does not exist.
func getRecord(
	ctx context.Context, kv SystemKV, key string, into pb.Message,
) (version uint64, err error) {
	value, version, found, err := kv.Get(ctx, key)
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", key, err)
	}
	if !found {
		return 0, nil
	}
	return version, unmarshal(Item{Key: key, Value: value}, into)
}

func unmarshal(item Item, into pb.Message) error {
	if err := pb.Unmarshal(item.Value, into); err != nil {
		return fmt.Errorf("read %s: %w", item.Key, err)
	}
	return nil
}

// putRecord returns the mutation that stores record under key.
func putRecord(key string, record pb.Message) (Mutation, error) {
	value, err := pb.Marshal(record)
	if err != nil {
		return Mutation{}, fmt.Errorf("write %s: %w", key, err)
	}
	return Mutation{Key: key, Value: value}, nil
}

func isAmbiguous(err error) bool {
	var ambiguous *rpcerr.AmbiguousError
	return errors.As(err, &ambiguous)
}

// failedCondition returns the index of the condition that failed in a Commit. ok is false if err is not a
// ConditionFailedError.
func failedCondition(err error) (index int, ok bool) {
	var failed *rpcerr.ConditionFailedError
	if !errors.As(err, &failed) {
		return 0, false
	}
	return int(failed.Index), true
}

// retryChange repeats an idempotent change while it loses races, or its outcome is unknown.
func retryChange(try func() error) error {
	var ambiguous error // from an earlier attempt, which may have taken effect
	for range changeAttempts {
		err := try()
		switch _, raced := failedCondition(err); {
		case err == nil:
			return nil
		case isAmbiguous(err):
			ambiguous = err
		case !raced:
			return cmp.Or(ambiguous, err)
		}
	}
	return cmp.Or(ambiguous, rpcerr.Throttled("too many calls change the tenant at the same time", time.Second))
}
