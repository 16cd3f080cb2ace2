package member

import (
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// ReadVersion returns the cluster's version as a store has saved it. The record is empty at version 1.
func ReadVersion(e engine.Engine) (*internalpb.VersionRecord, error) {
	rec := &internalpb.VersionRecord{}
	return rec, readStoreRecord(e, versionRecord, rec)
}
