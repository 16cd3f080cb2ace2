package check

import (
	"github.com/vipkv/vipkv/chaos/history"
)

// NewTenants checks that no result or error of a tenant's operation contains another tenant's canary. At least two
// tenants must have received a value, or the verdict is void. For this count a value needs no canary, because workloads
// strip the tenant's own canary from the values that they read.
//
// Anomaly: foreign-value.
func NewTenants() Checker {
	return checker{"tenants", func(ops []history.Op, f *findings) {
		receivers := map[string]bool{} // tenants that received a value
		for i := range ops {
			o := &ops[i]
			f.countOp(o)
			for _, text := range receivedTexts(o) {
				for _, t := range Canaries(text) {
					if t != o.Tenant {
						f.report("foreign-value", evidence(o),
							"Tenant %s received a value of tenant %s", o.Tenant, t)
					}
				}
				if text != "" && o.Type == history.OK {
					receivers[o.Tenant] = true
				}
			}
		}
		if n := len(receivers); n < 2 {
			f.markVoid("%d tenants received values; at least two are required", n)
		}
	}}
}

// receivedTexts returns all texts that the client received.
func receivedTexts(o *history.Op) []string {
	out := append([]string{o.Result, o.Err}, o.List...)
	if o.Kind == history.CAS {
		out = append(out, o.Expect) // the client read Expect from the store
	}
	for _, m := range o.Txn {
		out = append(out, m.Result)
		out = append(out, m.List...)
	}
	return out
}
