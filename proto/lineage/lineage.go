// Package lineage says which clusters were made from which. Clusters are named by their ids in hexadecimal.
package lineage

import (
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The kinds of steps. Their values are stored.
const (
	Recovery = "recovery" // the heir replaces an ancestor that has lost a majority
	Copy     = "copy"     // the heir began as a copy of the ancestor, which may live on
	Restore  = "restore"  // the heir has restored a tenant from the backups of the ancestor, which may live on
)

// Steps is a lineage, or several joined in any order. It may have cycles, because two clusters can restore each other's
// tenants.
type Steps []*vipkvpb.ClusterAncestor

// Descends reports whether heir has got data from another cluster, ancestor, by steps of any kind.
func (s Steps) Descends(heir, ancestor string) bool {
	return s.leads(heir, ancestor, func(string) bool { return true })
}

// Supersedes reports whether heir was made from ancestor by recoveries alone, so that ancestor must not serve again.
func (s Steps) Supersedes(heir, ancestor string) bool {
	return s.leads(heir, ancestor, func(kind string) bool { return kind == Recovery })
}

func (s Steps) leads(heir, ancestor string, follow func(kind string) bool) bool {
	reached := []string{heir}
	for i := 0; i < len(reached); i++ {
		for _, step := range s {
			if step.GetHeirId() == reached[i] && follow(step.GetKind()) && !slices.Contains(reached, step.GetClusterId()) {
				reached = append(reached, step.GetClusterId())
			}
		}
	}
	return slices.Contains(reached[1:], ancestor)
}

// Describe completes a sentence that begins with the heir of a step.
func Describe(step *vipkvpb.ClusterAncestor) string {
	verb := "descends from"
	switch step.GetKind() {
	case Recovery:
		verb = "was recovered from"
	case Copy:
		verb = "was copied from"
	case Restore:
		verb = "has restored backups of"
	}
	return verb + " cluster " + step.GetClusterId()
}
