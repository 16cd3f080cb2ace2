package tenant

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// SuccessionsMax bounds TenantRecord.successions. A list of this length may have lost its oldest entries.
	SuccessionsMax = 64
	// pastMax bounds TenantRecord.past. A restore needs only the changes between its moment and the next backup.
	pastMax = 32
)

// owner says what happens to a field of a TenantRecord when one tenant replaces another.
type owner int

const (
	ofData     owner = iota + 1 // it stays with the id, the data and the encryption keys
	ofCustomer                  // it passes to the successor, and the successor's passes to the predecessor
	ofSwap                      // succeed sets it
)

// fieldOwners lists every field of a TenantRecord.
//
// Of a tenant's other records, the credentials, token keys, roles and the length of the history belong to the
// customer (see Swap). The placement policy belongs to the data, and must require what the customer's does.
func fieldOwners() map[protoreflect.Name]owner {
	return map[protoreflect.Name]owner{
		"id":         ofData,
		"created_ms": ofData,
		"keys":       ofData,
		"origin":     ofData,
		"eras":       ofData,
		"past":       ofData,
		"pair_role":  ofData,
		"swapped":    ofData,

		"name":     ofCustomer,
		"quota":    ofCustomer,
		"customer": ofCustomer,

		"phase":              ofSwap, // the successor is suspended if the customer was; the predecessor always is
		"suspended_for_swap": ofSwap, // cleared
		"keep_ms":            ofSwap, // if the two differ, the request chooses the successor's
		"history_from":       ofSwap, // the successor's history begins at the swap
		"branch":             ofSwap, // the successor begins one
		"generation":         ofSwap, // both get the higher one, because clients refuse a primary with a lower one
		"successions":        ofSwap, // both get the new one, and the successor also those of the predecessor
	}
}

// succeed changes two records so that by takes the place of old at a timestamp. by gets the given phase and retention.
func (r *Registry) succeed(old, by *internalpb.TenantRecord, at proto.Timestamp, phase vipkvpb.TenantPhase, keepMs int64) {
	if r.cfg.ClusterVersion.Open(version.Lifecycle) {
		s := &vipkvpb.Succession{At: uint64(at), Name: old.Name, OtherName: by.Name,
			PredecessorId: old.Id, PredecessorDomain: old.Keys.GetDomainId(),
			SuccessorId: by.Id, SuccessorDomain: by.Keys.GetDomainId()}
		old.Successions, by.Successions = joinSuccessions(s, old.Successions), joinSuccessions(s, old.Successions, by.Successions)
		old.Customer, by.Customer = CustomerOf(old), CustomerOf(by)
		if phase != by.Phase || keepMs != by.KeepMs {
			addPast(by, at)
		}
	}
	old.SuspendedForSwap, by.Phase, by.KeepMs, by.HistoryFrom = false, phase, keepMs, uint64(at)
	old.Generation = max(old.Generation, by.Generation)
	by.Generation = old.Generation
	r.branchAsSuccessor(by)
	a, b := old.ProtoReflect(), by.ProtoReflect()
	for name, o := range fieldOwners() {
		if o == ofCustomer {
			swapField(a, b, a.Descriptor().Fields().ByName(name))
		}
	}
}

// hasSwapped reports whether a tenant has taken part in a replacement, in this cluster or in a former primary.
func hasSwapped(record *internalpb.TenantRecord) bool {
	return len(record.Successions) > 0 || record.Swapped
}

func swapField(a, b protoreflect.Message, f protoreflect.FieldDescriptor) {
	held := a.New()
	for _, step := range [][2]protoreflect.Message{{held, a}, {a, b}, {b, held}} {
		to, from := step[0], step[1]
		if to.Clear(f); from.Has(f) {
			to.Set(f, from.Get(f))
		}
	}
}

// joinSuccessions returns the entries of the lists once each, the oldest first, followed by newest.
func joinSuccessions(newest *vipkvpb.Succession, lists ...[]*vipkvpb.Succession) []*vipkvpb.Succession {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b *vipkvpb.Succession) int { return cmp.Compare(a.At, b.At) })
	all = append(slices.CompactFunc(all, func(a, b *vipkvpb.Succession) bool { return a.At == b.At }), newest)
	return all[max(0, len(all)-SuccessionsMax):]
}

// CustomerOf returns the id under which a tenant is billed. It passes to the tenant's successor.
func CustomerOf(record *internalpb.TenantRecord) uint32 {
	return cmp.Or(record.GetCustomer(), record.GetId())
}

// Predecessors returns one succession for each tenant that the given one has replaced, directly or through others, the
// newest first. successions are the tenant's own.
func Predecessors(id uint32, successions []*vipkvpb.Succession) (found []*vipkvpb.Succession) {
	line := map[uint32]bool{id: true}
	for _, s := range slices.Backward(successions) {
		if line[s.SuccessorId] && !line[s.PredecessorId] {
			found, line[s.PredecessorId] = append(found, s), true
		}
	}
	return found
}

// Related reports whether two tenants have data of one origin: one is a copy or a predecessor of the other, or both
// descend from a third. A tenant that was imported from an export has no known origin.
func Related(a, b *vipkvpb.Tenant) bool {
	family := func(t *vipkvpb.Tenant) []uint64 {
		domains := append([]uint64{t.DomainId}, t.GetOrigin().GetDomainIds()...)
		for _, s := range Predecessors(t.Id, t.Successions) {
			domains = append(domains, s.PredecessorDomain)
		}
		return domains
	}
	ofB := family(b)
	return slices.ContainsFunc(family(a), func(domain uint64) bool { return domain != 0 && slices.Contains(ofB, domain) })
}

// SameSource reports whether one tenant is a clone or a restore of the other, or both are of a third. Only then does a record
// that has lost its sender in one of them prove an erasure: an export by an older program has no senders at all.
func SameSource(a, b *internalpb.TenantRecord) bool {
	sources := func(t *internalpb.TenantRecord) []uint64 {
		return append([]uint64{t.GetKeys().GetDomainId()}, t.GetOrigin().GetDomainIds()...)
	}
	ofB := sources(b)
	return slices.ContainsFunc(sources(a), func(domain uint64) bool { return slices.Contains(ofB, domain) })
}

// notePast saves the phase and the retention of a record that is about to change them, so that a restore finds those of
// its moment.
func (r *Registry) notePast(ctx context.Context, record *internalpb.TenantRecord) error {
	if record.Phase == restoring || !r.cfg.ClusterVersion.Open(version.Lifecycle) {
		return nil
	}
	now, err := r.cfg.Timestamp(ctx)
	if err != nil {
		return fmt.Errorf("take a timestamp for the change of tenant %s: %w", record.Name, err)
	}
	addPast(record, now)
	return nil
}

func addPast(record *internalpb.TenantRecord, until proto.Timestamp) {
	past := append(record.Past, &internalpb.PastSettings{Until: uint64(until), Phase: record.Phase, KeepMs: record.KeepMs})
	record.Past = past[max(0, len(past)-pastMax):]
}
