package check

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
)

// Guard is the minimum that must happen in a run for its verdicts to count.
type Guard struct {
	MinOK int // operations acknowledged
}

// Check returns a pass if enough operations were acknowledged and each fault had a visible effect. Otherwise it returns
// a void verdict that lists the unmet requirements.
func (g *Guard) Check(ops []history.Op, faults []history.Fault) Verdict {
	f := &findings{}
	acknowledged := 0
	for i := range ops {
		f.saw(&ops[i])
		if ops[i].Type == history.OK {
			acknowledged++
		}
	}
	if acknowledged < g.MinOK {
		f.tooLittle("%d operations were acknowledged, at least %d must be", acknowledged, g.MinOK)
	}
	for i := range faults {
		if x := &faults[i]; !x.Bit {
			f.tooLittle("the fault %s had no effect: %s", describe(x), orNone(x.Evidence))
		}
	}
	f.ops = max(f.ops, 1) // keeps verdict from reporting an empty history on its own
	v := f.verdict()
	v.Checker, v.Ops = "guard", len(ops)
	return v
}

func describe(x *history.Fault) string {
	at := time.Duration(x.Start).Round(time.Millisecond)
	return fmt.Sprintf("%s of %s at %v", x.Name, x.Target, at)
}

func orNone(evidence string) string {
	if evidence == "" {
		return "there is no evidence"
	}
	return evidence
}
