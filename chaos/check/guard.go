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
	for _, x := range faults {
		if !x.Effective {
			f.markVoid("the fault %s of %s at %v had no effect: %s", x.Name, x.Target,
				time.Duration(x.Start).Round(time.Millisecond), cmp.Or(x.Evidence, "there is no evidence"))
		}
	}
	f.ops++ // f.verdict would call an empty history void, but here only minOK decides that
	v := f.verdict("guard")
	v.Ops = len(ops)
	return v
}
