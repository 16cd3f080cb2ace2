package locality

import (
	"fmt"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// namesShown bounds the domains of one level that Survives names.
const namesShown = 5

// Survives says which failures a cluster survives, as the rest of a sentence that begins with "The cluster". An example
// is "survives the loss of any node or any zone, but not of region eu".
func Survives(s *vipkvpb.Survival) string {
	if s.StoppedRanges > 0 {
		return "has no quorum for " + ranges(s.StoppedRanges)
	}
	var safe, unsafe []string
	switch s.Nodes {
	case 0:
		unsafe = append(unsafe, "one more node")
	case 1:
		safe = append(safe, "any node")
	default:
		safe = append(safe, fmt.Sprintf("any %d nodes", s.Nodes))
	}
	for _, l := range s.Levels {
		if len(l.AtRisk) == 0 {
			safe = append(safe, "any "+l.Level)
			continue
		}
		var names []string
		for _, d := range l.AtRisk[:min(len(l.AtRisk), namesShown)] {
			names = append(names, d.Name)
		}
		if more := len(l.AtRisk) - namesShown; more > 0 {
			names = append(names, fmt.Sprintf("%d more", more))
		}
		unsafe = append(unsafe, l.Level+" "+either(names))
	}
	switch {
	case s.Nodes == 0:
		return "may not survive the loss of " + strings.Join(unsafe, ", nor of ")
	case len(unsafe) == 0:
		return "survives the loss of " + either(safe)
	}
	return "survives the loss of " + either(safe) + ", but not of " + strings.Join(unsafe, ", nor of ")
}

// Warnings names each region and zone whose loss would stop a range. A level with a single domain gets none: nobody
// expects a cluster to survive its only zone, and Survives says so. s may be nil.
func Warnings(s *vipkvpb.Survival) (warnings []string) {
	for _, l := range s.GetLevels() {
		if l.Domains < 2 || l.Level != "region" && l.Level != "zone" {
			continue
		}
		for _, d := range l.AtRisk {
			warnings = append(warnings, fmt.Sprintf("the loss of %s %s would stop %s (first: %d)", l.Level, d.Name, ranges(d.Ranges), d.RangeId))
		}
	}
	return warnings
}

// Unlabelled warns of the nodes that name no region or zone while others do. Each counts as a domain of its own, so the
// cluster may survive less than Survives says.
func Unlabelled(nodes []*vipkvpb.Node) (warnings []string) {
	for _, level := range []string{"region", "zone"} {
		var lacking []uint64
		for _, n := range nodes {
			if n.Locality[level] == "" {
				lacking = append(lacking, n.Id)
			}
		}
		if len(lacking) > 0 && len(lacking) < len(nodes) {
			warnings = append(warnings, fmt.Sprintf("the label %[1]s is missing on %[2]d of %[3]d nodes (first: %[4]d), so the loss of a %[1]s "+
				"may stop ranges; start them with --locality", level, len(lacking), len(nodes), lacking[0]))
		}
	}
	return warnings
}

func ranges(n uint32) string {
	if n == 1 {
		return "1 range"
	}
	return fmt.Sprintf("%d ranges", n)
}

// either joins words as in "a, b or c".
func either(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " or " + words[len(words)-1]
}
