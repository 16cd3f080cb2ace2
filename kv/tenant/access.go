package tenant

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// accessBytesMax bounds the credentials in an Access, which must fit into one request. It is about 10,000 of them.
	accessBytesMax = 1 << 20
	// hashReadsMax bounds the concurrent reads of one Access.
	hashReadsMax = 16
	// entriesPerCommit bounds the credentials and token keys that one Commit adopts.
	entriesPerCommit = 100
)

// Access returns the credentials and token keys of a tenant, or those of the operators for tenant 0, in the form in which
// another cluster with the same pepper adopts them. If there are too many credentials, it omits the newest.
func (r *Registry) Access(ctx context.Context, owner proto.TenantID) (a *internalpb.Access, err error) {
	if owner == proto.SystemTenant {
		return r.readAccess(ctx, new(internalpb.TenantRecord))
	}
	before, err := r.ByID(ctx, owner)
	for err == nil {
		if a, err = r.readAccess(ctx, before); err != nil {
			break
		}
		var after *internalpb.TenantRecord
		if after, err = r.ByID(ctx, owner); err == nil && after.Name == before.Name {
			a.Suspended, err = r.suspendedByOperator(ctx, after)
			return a, err
		}
		before = after // a replacement has given the tenant another customer's credentials meanwhile
	}
	return nil, err
}

// suspendedByOperator reports whether a tenant's suspension outlasts a replacement and ConfirmRecovery.
func (r *Registry) suspendedByOperator(ctx context.Context, record *internalpb.TenantRecord) (bool, error) {
	if record.Phase != suspended || record.SuspendedForSwap {
		return false, nil
	}
	_, mark, _, err1 := r.cfg.KV.Get(ctx, heldKey(proto.TenantID(record.Id)))
	_, version, _, err2 := r.cfg.KV.Get(ctx, idKey(proto.TenantID(record.Id)))
	return mark != version, cmp.Or(err1, err2)
}

func (r *Registry) readAccess(ctx context.Context, of *internalpb.TenantRecord) (*internalpb.Access, error) {
	a, owner := &internalpb.Access{ClusterId: r.cfg.Cluster, Name: of.Name, Customer: CustomerOf(of)}, proto.TenantID(of.Id)
	// The calendar may be ahead after wrong clocks, and an expired credential in a copy does no harm.
	list, err := r.unexpiredCredentials(ctx, owner, r.cfg.EarliestMs())
	if err == nil {
		a.TokenKeys, err = r.TokenKeys(ctx, owner)
	}
	if err != nil {
		return nil, err
	}
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(hashReadsMax)
	size := 0
	for _, info := range list {
		c := &internalpb.HashedCredential{KeyId: info.KeyID, Record: info.record()}
		if size += pb.Size(c) + sha256.Size; size > accessBytesMax {
			a.Omitted++
			continue
		}
		a.Credentials = append(a.Credentials, c)
		reads.Go(func() error {
			key := new(internalpb.ApiKeyRecord)
			_, err := getRecord(ctx, r.cfg.KV, apiKeyRecordKey(c.KeyId), key)
			c.Hmac = key.Hmac
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	revokedMeanwhile := func(c *internalpb.HashedCredential) bool { return c.Hmac == nil }
	a.Credentials = slices.DeleteFunc(a.Credentials, revokedMeanwhile)
	return a, nil
}

// accessEntry is the writes for one credential or token key.
type accessEntry struct {
	checked Mutation // the record by which callers are checked
	listed  Mutation // the entry in its owner's list
}

// entriesOf checks an Access of another cluster, and returns its records for an owner. Those of operators are held.
func (r *Registry) entriesOf(a *internalpb.Access, owner proto.TenantID) (entries []accessEntry, err error) {
	for _, c := range a.GetCredentials() {
		if err := cmp.Or(r.checkKeyID(c.KeyId), checkLabel(c.Record.GetLabel())); err != nil {
			return nil, err
		}
		if c.Record == nil || len(c.Hmac) != sha256.Size || c.Record.Role != "" && CheckName(c.Record.Role) != nil {
			return nil, rpcerr.Invalid("access", "credential "+c.KeyId+" is malformed")
		}
		e, err := credentialEntry(c, owner, owner == proto.SystemTenant)
		if err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	for _, key := range a.GetTokenKeys() {
		if err := cmp.Or(r.checkKeyID(key.Id), checkLabel(key.Label)); err != nil {
			return nil, err
		}
		if _, err := token.ParsePublicKey(key.PublicKey); err != nil {
			return nil, rpcerr.Invalid("access", fmt.Sprintf("token key %s: %v", key.Id, err))
		}
		m, err := putRecord(tokenKeyRecordKey(key.Id), &internalpb.TokenKeyRecord{Tenant: uint32(owner), Key: key})
		if err != nil {
			return nil, err
		}
		entries = append(entries, accessEntry{m, Mutation{Key: tokenKeyListPrefixOf(owner) + key.Id, Value: m.Value}})
	}
	return entries, nil
}

func (r *Registry) checkKeyID(id string) error {
	if parsed, ok := credential.KeyIDOf(id); !ok || parsed != id {
		return rpcerr.Invalid("access", "a key id is malformed")
	}
	if !isIssuedKeyID(r.cfg.Pepper, id) {
		return status.Errorf(codes.FailedPrecondition, "the key id %s is from a cluster with another keyfile; "+
			"credentials can be kept only by a cluster that runs with that keyfile", id)
	}
	return nil
}

// listedKeys returns the keys in an owner's lists of credentials and token keys. Each leads to the key of the record by
// which callers are checked.
func (r *Registry) listedKeys(ctx context.Context, owner proto.TenantID) (map[string]string, error) {
	listed := map[string]string{}
	for list, checked := range map[string]string{credentialPrefixOf(owner): apiKeyPrefix, tokenKeyListPrefixOf(owner): tokenKeyPrefix} {
		items, err := r.cfg.KV.Scan(ctx, list)
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			listed[item.Key] = checked + item.Key[len(list):]
		}
	}
	return listed, nil
}

// addEntries stores the entries that their owner lacks; listed is from listedKeys. It never replaces another owner's
// record. Each Commit also has the given conditions and mutations.
func (r *Registry) addEntries(ctx context.Context, entries []accessEntry, listed map[string]string, only []Condition, also []Mutation) error {
	missing := slices.DeleteFunc(slices.Clone(entries), func(e accessEntry) bool { return listed[e.listed.Key] != "" })
	for chunk := range slices.Chunk(missing, entriesPerCommit) {
		var unused []Condition
		mutations := slices.Clone(also)
		for _, e := range chunk {
			unused, mutations = append(unused, Condition{e.checked.Key, 0}), append(mutations, e.checked, e.listed)
		}
		err := r.cfg.KV.Commit(ctx, append(unused, only...), mutations)
		if i, failed := failedCondition(err); failed && i < len(chunk) {
			if _, _, raced, err := r.cfg.KV.Get(ctx, chunk[i].listed.Key); err == nil && !raced {
				return status.Errorf(codes.FailedPrecondition, "%s belongs to another tenant of this cluster; "+
					"revoke it there, or delete that tenant", chunk[i].checked.Key)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// setAccess gives a tenant exactly the credentials and token keys in a, unless its record has changed. It is not atomic,
// and can be repeated.
func (r *Registry) setAccess(ctx context.Context, t proto.TenantID, a *internalpb.Access, unchanged Condition) error {
	entries, err := r.entriesOf(a, t)
	if err != nil {
		return err
	}
	listed, err := r.listedKeys(ctx, t)
	if err != nil {
		return err
	}
	if err := r.addEntries(ctx, entries, listed, []Condition{unchanged}, nil); err != nil {
		return err
	}
	for _, e := range entries {
		delete(listed, e.listed.Key)
	}
	for entry, checked := range listed {
		revoke := []Mutation{{Key: entry, Delete: true}, {Key: checked, Delete: true}}
		if err := r.cfg.KV.Commit(ctx, []Condition{unchanged}, revoke); err != nil {
			return err
		}
	}
	return nil
}
