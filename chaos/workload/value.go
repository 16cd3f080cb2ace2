package workload

import (
	"strings"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/kv/client"
)

// addCanary returns the stored form of a value, with the tenant's canary.
func addCanary(op *history.Op, value string) []byte {
	if op.Tenant == "" {
		return []byte(value)
	}
	return []byte(check.CanaryValue(op.Tenant, value))
}

// stripCanary removes the tenant's own canary. Values without it, or with another tenant's, are returned unchanged.
func stripCanary(op *history.Op, value []byte) string {
	if op.Tenant == "" || len(value) == 0 {
		return string(value)
	}
	return strings.TrimPrefix(string(value), check.CanaryValue(op.Tenant, ""))
}

// BodyMark is the prefix of the body of each record that a workload appends.
const BodyMark = "message "

// body returns the body of the record with this id.
func body(id string) string { return BodyMark + id }

// recordID returns the id of a record. If the record has the wrong body, it returns a description of the record
// instead, which the checkers then report as an id that was never written.
func recordID(op *history.Op, r *client.Record) string {
	if got := stripCanary(op, r.Body); got != body(r.ClientID) {
		return "record " + r.ClientID + " with the body " + got
	}
	return r.ClientID
}

// element returns the set element that an item stores. If key and value do not match, it returns a description of the
// item instead, which the checkers then report as an element that was never added.
func element(op *history.Op, i *client.Item) string {
	value := stripCanary(op, i.Value)
	if name := strings.TrimPrefix(string(i.Key), op.Key+"/"); name != value {
		return "key " + name + " with the value " + value
	}
	return value
}
