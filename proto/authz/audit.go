package authz

import vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"

// bulkMethods lists the methods that get Rule.Bulk.
func bulkMethods() []string {
	return []string{
		vipkvpb.Admin_VerifyRange_FullMethodName,
		vipkvpb.Backup_ReadBackup_FullMethodName,
		vipkvpb.Backup_ReadClusterRecords_FullMethodName,
		vipkvpb.Backup_RenewBackup_FullMethodName,
		vipkvpb.Restore_EraseTenantUserBefore_FullMethodName,
		vipkvpb.Restore_Load_FullMethodName,
		vipkvpb.Restore_LoadClusterRecords_FullMethodName,
		vipkvpb.Restore_MarkLoaded_FullMethodName,
		vipkvpb.Restore_OpenFrame_FullMethodName,
		vipkvpb.Restore_PrepareLoad_FullMethodName,
		vipkvpb.Standby_VerifyStandby_FullMethodName,
	}
}

// mendingMethods lists the methods that get Rule.Mends: those that free space, add or remove nodes, end a recovery, or
// lock out a caller.
func mendingMethods() []string {
	return []string{
		vipkvpb.Admin_CancelOperator_FullMethodName,
		vipkvpb.Admin_ChangeSettings_FullMethodName,
		vipkvpb.Admin_ConfirmRecovery_FullMethodName,
		vipkvpb.Admin_CorrectClock_FullMethodName,
		vipkvpb.Admin_CreateJoinToken_FullMethodName,
		vipkvpb.Admin_DecommissionNode_FullMethodName,
		vipkvpb.Admin_DeleteTenant_FullMethodName,
		vipkvpb.Admin_DrainNode_FullMethodName,
		vipkvpb.Admin_MarkNodeDead_FullMethodName,
		vipkvpb.Admin_MoveReplica_FullMethodName,
		vipkvpb.Admin_ReleaseConsumer_FullMethodName,
		vipkvpb.Admin_RemoveNode_FullMethodName,
		vipkvpb.Admin_RevokeCredential_FullMethodName,
		vipkvpb.Admin_RevokeTokenKey_FullMethodName,
		vipkvpb.Admin_SetQuota_FullMethodName,
		vipkvpb.Admin_SetTenantHistory_FullMethodName,
		vipkvpb.Admin_SetTenantRetention_FullMethodName,
		vipkvpb.Admin_SuspendTenant_FullMethodName,
		vipkvpb.Admin_TransferLeader_FullMethodName,
		vipkvpb.Backup_ReleaseBackup_FullMethodName,
		vipkvpb.Standby_PromoteStandby_FullMethodName,
		vipkvpb.Standby_RemoveStandby_FullMethodName,
		vipkvpb.Standby_ResumeStandby_FullMethodName,
		vipkvpb.Standby_SwitchStandby_FullMethodName,
	}
}

// markForAudit sets Bulk and Mends in the rules.
func markForAudit(rules map[string]Rule) {
	for _, name := range bulkMethods() {
		r := rules[name]
		r.Bulk = true
		rules[name] = r
	}
	for _, name := range mendingMethods() {
		r := rules[name]
		r.Mends = true
		rules[name] = r
	}
}
