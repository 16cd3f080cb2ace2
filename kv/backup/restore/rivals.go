package restore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
)

// AmbiguousError means that several clusters have backed up a tenant of one name, and that only the operator knows which of
// them has served the customer. Options.Cluster chooses.
type AmbiguousError struct{ Tenants []*archive.Summary }

func (e *AmbiguousError) Error() string {
	var texts []string
	for _, t := range e.Tenants {
		what := "the domain " + archive.DomainText(t.Domain)
		if i := slices.IndexFunc(e.Tenants, t.IsCopyOf); i >= 0 {
			what += ", a copy of " + archive.DomainText(e.Tenants[i].Domain)
		}
		texts = append(texts, fmt.Sprintf("cluster %s has %s, last backed up at %s", t.Cluster(), what, archive.Clock(t.Newest())))
	}
	return fmt.Sprintf("several clusters have backed up a tenant %s, as after a drill: %s", e.Tenants[0].Name, strings.Join(texts, "; "))
}

// ambiguity returns an *AmbiguousError if a tenant has rivals.
func ambiguity(t *archive.Summary, rivals []*archive.Summary) error {
	if len(rivals) == 0 {
		return nil
	}
	return &AmbiguousError{append([]*archive.Summary{t}, rivals...)}
}

// checkUnambiguous returns an *AmbiguousError if the source's tenant has a rival other than the domain that is being filled.
// The tenant from which it was restored is a rival too if that has a newer backup than the restored one, which only the
// encrypted description shows.
func (s *Source) checkUnambiguous(t *archive.Tenant, at proto.Timestamp, target uint64) error {
	rivals := t.Catalog.Rivals(t.Summary, at)
	for _, former := range t.Catalog.MovedFrom(t.Summary) {
		if !former.Deleted && proto.Timestamp(s.then.Record.GetOrigin().GetAt()) < former.Newest() {
			rivals = append(rivals, former)
		}
	}
	return ambiguity(t.Summary, slices.DeleteFunc(rivals, func(r *archive.Summary) bool { return r.Domain == target }))
}
