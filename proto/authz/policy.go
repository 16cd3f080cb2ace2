package authz

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The limits of a tenant's role. They bound the memory of a cached Policy, and the time to compile it.
const (
	GrantsMax      = 128
	PrefixBytesMax = 8 << 10 // of all grants together
)

// The actions.
const (
	read     = vipkvpb.Action_ACTION_READ
	write    = vipkvpb.Action_ACTION_WRITE
	remove   = vipkvpb.Action_ACTION_DELETE
	appendTo = vipkvpb.Action_ACTION_APPEND
	amend    = vipkvpb.Action_ACTION_AMEND
	watch    = vipkvpb.Action_ACTION_WATCH
	member   = vipkvpb.Action_ACTION_MEMBER
)

// Actions returns the actions that "all" stands for. A grant can also name ACTION_MEMBER.
func Actions() []vipkvpb.Action { return []vipkvpb.Action{read, write, remove, appendTo, amend, watch} }

// ActionName returns the name under which users know an action, such as "read".
func ActionName(a vipkvpb.Action) string {
	return strings.ToLower(strings.TrimPrefix(a.String(), "ACTION_"))
}

// Policy is a tenant's role in the form that is quick to check. It is immutable. Its names are those of keys and
// streams as clients give them, without the tenant's prefix.
type Policy struct {
	role      string
	missing   bool // the tenant has no such role
	permitted [watch + 1]intervals
	// asMember has the streams on which the action member stands in for read, append or amend.
	asMember  [watch + 1]intervals
	hasMember bool // the role allows the action member on some prefix
}

// Compile returns the policy of a role. Errors: *rpcerr.InvalidArgumentError, *rpcerr.TooLargeError.
func Compile(role *vipkvpb.Role) (*Policy, error) {
	if n := len(role.GetAllow()) + len(role.GetDeny()); n > GrantsMax {
		return nil, rpcerr.TooLarge("number of grants", n, GrantsMax)
	}
	size := 0
	for _, g := range slices.Concat(role.GetAllow(), role.GetDeny()) {
		if !slices.Contains(Actions(), g.GetAction()) && g.GetAction() != member {
			return nil, rpcerr.Invalid("action", fmt.Sprintf("%d is not a known action", g.GetAction()))
		}
		size += len(g.Prefix)
	}
	if size > PrefixBytesMax {
		return nil, rpcerr.TooLarge("prefixes of a role", size, PrefixBytesMax)
	}
	p := &Policy{role: role.GetName()}
	for _, a := range Actions() {
		p.permitted[a] = newIntervals(prefixesOf(role.GetAllow(), a), prefixesOf(role.GetDeny(), a))
	}
	p.compileMember(role)
	return p, nil
}

// MissingRole returns the policy for a role that the tenant does not have. It permits no call.
func MissingRole(name string) *Policy { return &Policy{role: name, missing: true} }

// Missing reports whether p comes from MissingRole.
func (p *Policy) Missing() bool { return p != nil && p.missing }

// Access returns the role's name and the spans that it may read. A nil policy may read everything.
func (p *Policy) Access() *vipkvpb.Access {
	if p == nil {
		return &vipkvpb.Access{Readable: []*vipkvpb.NameSpan{{}}}
	}
	access := &vipkvpb.Access{Role: p.role}
	for bounds := range slices.Chunk(p.permitted[read], 2) {
		span := &vipkvpb.NameSpan{Start: []byte(bounds[0])}
		if len(bounds) == 2 {
			span.End = []byte(bounds[1])
		}
		access.Readable = append(access.Readable, span)
	}
	return access
}

func prefixesOf(grants []*vipkvpb.Grant, a vipkvpb.Action) (prefixes []string) {
	for _, g := range grants {
		if g.Action == a {
			prefixes = append(prefixes, string(g.Prefix))
		}
	}
	return prefixes
}

// intervals is a set of names, given by its bounds in strictly ascending order. Each bound at an even index starts an
// interval, and the following bound is its exclusive end. If the length is odd, the last interval has no end.
type intervals []string

// newIntervals returns the names that begin with a prefix in allow, and with no prefix in deny.
func newIntervals(allow, deny []string) (set intervals) {
	// Whether a name is in the set can change only where the names with one of the prefixes start or end.
	var bounds []string
	for _, prefix := range slices.Concat(allow, deny) {
		bounds = append(bounds, prefix)
		if end := prefixEnd([]byte(prefix)); end != nil {
			bounds = append(bounds, string(end))
		}
	}
	slices.Sort(bounds)
	for _, bound := range slices.Compact(bounds) {
		matches := func(prefix string) bool { return strings.HasPrefix(bound, prefix) }
		inside := slices.ContainsFunc(allow, matches) && !slices.ContainsFunc(deny, matches)
		if inside != (len(set)%2 == 1) {
			set = append(set, bound)
		}
	}
	return set
}

// prefixEnd returns the first name after all names that begin with the prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b != 0xFF {
			return append(slices.Clone(prefix[:i]), b+1)
		}
	}
	return nil
}

// rank returns the number of bounds at or below name. It is odd if name is in the set.
func (s intervals) rank(name []byte) int {
	return sort.Search(len(s), func(i int) bool { return s[i] > string(name) })
}

func (s intervals) contains(name []byte) bool { return s.rank(name)%2 == 1 }

// covers reports whether all names in [start, end) are in the set. An empty end means no upper bound.
func (s intervals) covers(start, end []byte) bool {
	if len(end) > 0 && string(start) >= string(end) {
		return true
	}
	i := s.rank(start)
	return i%2 == 1 && (i == len(s) || len(end) > 0 && string(end) <= s[i])
}
