package export

import vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"

// Era is a vipkvpb.Era of the exported tenant.
type Era struct {
	Domain   uint64  `json:"domain,string"`
	Branch   uint64  `json:"branch,omitempty,string"`
	After    uint64  `json:"after,omitempty,string"`
	CopiedAt uint64  `json:"copied_at,omitempty,string"`
	Starts   []Start `json:"starts,omitempty"`
}

// Start is a vipkvpb.ClusterStart.
type Start struct {
	ID    uint64 `json:"id,string"`
	After uint64 `json:"after,string"`
}

func eraOf(from *vipkvpb.Era) Era {
	e := Era{Domain: from.Domain, Branch: from.Branch, After: from.After, CopiedAt: from.CopiedAt}
	for _, s := range from.Starts {
		e.Starts = append(e.Starts, Start{s.Id, s.After})
	}
	return e
}

func (e Era) message() *vipkvpb.Era {
	m := &vipkvpb.Era{Domain: e.Domain, Branch: e.Branch, After: e.After, CopiedAt: e.CopiedAt}
	for _, s := range e.Starts {
		m.Starts = append(m.Starts, &vipkvpb.ClusterStart{Id: s.ID, After: s.After})
	}
	return m
}

// is reports whether both are the same era, which may have got more starts meanwhile.
func (e Era) is(other Era) bool {
	return e.Domain == other.Domain && e.Branch == other.Branch && e.After == other.After
}
