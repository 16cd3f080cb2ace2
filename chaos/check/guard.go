package check

import (
	"cmp"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
)

// Guard returns a pass if at least minOK operations succeeded and each fault had a visible effect. Otherwise the run
// proves nothing, and Guard returns a void verdict that lists the unmet requirements.
func Guard(ops []history.Op, faults []history.Fault, minOK int) Verdict {
	f := &findings{}
	for i := range ops {
		f.countOp(&ops[i])
	}
	if acknowledged := history.CountAll(ops).OK; acknowledged < minOK {
		f.markVoid("%d operations were acknowledged; at least %d are required", acknowledged, minOK)
	}
	for _, fault := range faults {
		if !fault.Effective {
			f.markVoid("the fault %s of %s at %v had no effect: %s", fault.Name, fault.Target,
				time.Duration(fault.Start).Round(time.Millisecond),
				cmp.Or(fault.Evidence, "there is no evidence"))
		}
	}
	f.ops = max(f.ops, 1) // an empty history passes if minOK is 0, but f.verdict would call it void
	v := f.verdict("guard")
	v.Ops = len(ops)
	return v
}
