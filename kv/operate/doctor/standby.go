package doctor

import (
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// checkStandby reports the readiness of a paired cluster. The problems of single tenants are among those of the status.
func (r *Report) checkStandby(s *vipkvpb.StandbySummary) {
	if s == nil {
		return
	}
	if s.Readiness == nil {
		r.Note("the cluster has not checked whether its standby is ready; see vipkv standby status")
		return
	}
	const remedy = "Prepare both clusters for the loss of the other. Command: vipkv standby status"
	found := r.check("standby")
	if !s.Connected {
		found(remedy, "the link to %s is down: %s", s.Peer, s.LinkError)
	} else if names := s.Readiness.Unpromotable; names.GetCount() > 0 {
		found(remedy, "a promotion would not work now for %s", sites.List(names))
	}
	for _, text := range s.Readiness.Problems {
		found(remedy, "%s", text)
	}
	r.Notes = append(r.Notes, sites.Unprotected(s)...)
}
