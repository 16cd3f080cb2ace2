package restore

import (
	"fmt"

	"github.com/vipkv/vipkv/kv/backup/archive"
)

// MissingErasuresError means that the archive may lack some of the redactions and erasures after the moment, so that a restore
// could bring their text back. Backup.AllowMissingErasures avoids it.
type MissingErasuresError struct{ Reason string }

func (e *MissingErasuresError) Error() string {
	return "erased users and redacted records may come back, because " + e.Reason +
		"; --allow-missing-erasures restores with the erasures that are known, and you must then repeat the others"
}

// checkErasuresKnown returns a *MissingErasuresError if later runs of the line are pruned, or wait for a full backup. Only that
// full backup shows what was erased before it began. If the operator has accepted the risk, it only warns.
func (f *future) checkErasuresKnown() error {
	var reasons []string
	s := f.line[0].source
	for i, r := range f.line {
		if i > 0 && r.tenant.PrunedAfter(f.at) {
			reasons = append(reasons, fmt.Sprintf("tenant %s was replaced later, and runs of its successor were pruned", s.Origin.Tenant))
		}
		if full := r.tenant.AwaitedFull(f.at); full != 0 {
			reasons = append(reasons, fmt.Sprintf("the full backup of tenant %s that began at %s is not finished", r.tenant.Name, archive.Clock(full)))
		}
	}
	for _, reason := range reasons {
		if f.strict {
			return &MissingErasuresError{reason}
		}
		s.warnf("%s, so some redactions and erasures may be missing; repeat those since the restored time", reason)
	}
	return nil
}
