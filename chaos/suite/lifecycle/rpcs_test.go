package lifecycle

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// notDrawn gives the reason for each public RPC that a sequence need not call. TestSequences fails unless it has seen
// all others succeed.
func notDrawn() map[string]string {
	reasons := map[string]string{}
	for reason, rpcs := range map[string]string{
		"carries the other calls": "Pipe.Connect Pipe.Share",
		"happens only in a call that lasts for seconds, with more data than a sequence has": "KV.Progress Backup.RenewBackup",
		"needs a Vault, which cannot run in virtual time; see chaos/suite/custody":          "Admin.CreateTenantUnder",
		"decides who may call, and changes no data; see kv/tenant and proto/authz": `Admin.GetRole
			Admin.GetAuthority Admin.ReplaceAuthority Admin.EndAuthority Account.GetOwnAccess`,
		"changes nodes or replicas, below what the model knows; see chaos/sim and chaos/bubble": `Admin.TransferLeader
			Admin.CreateJoinToken Admin.RemoveNode Admin.DrainNode Admin.DecommissionNode
			Admin.GetDecommission Admin.MarkNodeDead Admin.PlaceTenant Admin.GetTenantPlacement Admin.ConfirmTenantPlacement
			Admin.PlaceSystemRange Admin.GetSystemRangePlacement Admin.MoveReplica Admin.ListOperators Admin.CancelOperator`,
		"needs nodes of an older release; see chaos/suite/upgrade": "Admin.UpgradeStatus Admin.FinishUpgrade",
		"the model relies on fixed settings":                       "Admin.ListSettings Admin.ChangeSettings",
		"reports figures or activity, which the model does not predict": `Admin.TopTenants Admin.ListTenantUse
			Admin.ListUsage Admin.ListNodes Admin.TopRanges Admin.KeyMap Admin.Capacity Admin.Status Admin.GetRange
			Admin.ListEvents Admin.Profile Account.GetOwnQuota Account.ListOwnUsage Monitor.GetFigures
			Monitor.ListTenantFigures Monitor.ListSlowCalls Audit.GetAuditManifest Audit.ReadAudit Audit.ReadAuditFile
			Audit.CheckAudit CallLog.ListCalls`,
	} {
		for _, rpc := range strings.Fields(rpcs) {
			reasons[rpc] = reason
		}
	}
	return reasons
}

// publicRPCs returns the methods of the public API, such as "KV.Get".
func publicRPCs() (rpcs []string) {
	protoregistry.GlobalFiles.RangeFilesByPackage("vipkv.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				rpcs = append(rpcs, string(service.Name()+"."+service.Methods().Get(j).Name()))
			}
		}
		return true
	})
	slices.Sort(rpcs)
	return rpcs
}

func TestExcusedRPCsExist(t *testing.T) {
	for rpc := range notDrawn() {
		if !slices.Contains(publicRPCs(), rpc) {
			t.Errorf("notDrawn names %s, which is no public RPC", rpc)
		}
	}
}
