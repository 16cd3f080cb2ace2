package authz

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Rule describes a method: the roles that may call it, and the effects that it may have. The zero value permits
// nothing.
type Rule struct {
	Public     bool // needs no credential
	Writes     bool // may change a tenant's data or the cluster's state
	Manages    bool // is a method of the Admin service that writes; such calls are logged
	Bulk       bool // a job calls it many times, so the audit counts its calls; see bulkMethods
	Mends      bool // runs even if its audit record cannot be written; see mendingMethods
	OpensPipe  bool // opens a pipe: a stream of other calls, each checked against its own rule
	SharesPipe bool // the pipe that it opens carries the calls of any credentials
	notViewers bool // refuses viewers, even if it does not write
	roles      Role // bit set of the roles that may call the method
}

// Rules returns the rules of all methods that a node offers to clients, keyed by full method name, such as
// "/vipkv.v1.KV/Get". Tenants may call the KV, Streams, Conversations and Watch services, and administrators may
// call the Admin service. Both may open pipes. A method counts as a write unless its .proto file gives it the option NO_SIDE_EFFECTS. Looking up an
// unknown method yields the zero Rule, which denies the call (I1).
func Rules() map[string]Rule {
	const both = RoleTenant | RoleAdmin
	rules := map[string]Rule{
		vipkvpb.Pipe_Connect_FullMethodName: {Writes: true, OpensPipe: true, roles: both},
		vipkvpb.Pipe_Share_FullMethodName:   {Writes: true, OpensPipe: true, SharesPipe: true, roles: both},

		"/grpc.health.v1.Health/Check": {Public: true},
		"/grpc.health.v1.Health/List":  {Public: true},
		"/grpc.health.v1.Health/Watch": {Public: true},

		"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {roles: both},
		"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {roles: both},
	}
	add := func(file protoreflect.FileDescriptor, role Role) {
		service := file.Services().Get(0)
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			options, _ := m.Options().(*descriptorpb.MethodOptions)
			writes := options.GetIdempotencyLevel() != descriptorpb.MethodOptions_NO_SIDE_EFFECTS
			name := "/" + string(service.FullName()) + "/" + string(m.Name())
			rules[name] = Rule{Writes: writes, Manages: writes && role == RoleAdmin, roles: role}
		}
	}
	add(vipkvpb.File_vipkv_v1_account_proto, RoleTenant)
	add(vipkvpb.File_vipkv_v1_kv_proto, RoleTenant)
	add(vipkvpb.File_vipkv_v1_streams_proto, RoleTenant)
	add(vipkvpb.File_vipkv_v1_conversations_proto, RoleTenant)
	add(vipkvpb.File_vipkv_v1_watch_proto, RoleTenant)
	add(vipkvpb.File_vipkv_v1_admin_proto, RoleAdmin)
	add(vipkvpb.File_vipkv_v1_audit_proto, RoleAdmin)
	add(vipkvpb.File_vipkv_v1_standby_proto, RoleAdmin)
	add(vipkvpb.File_vipkv_v1_monitor_proto, RoleAdmin)
	add(vipkvpb.File_vipkv_v1_restore_proto, RoleAdmin)
	add(vipkvpb.File_vipkv_v1_backup_proto, RoleAdmin)
	add(vipkvpb.File_vipkv_v1_calllog_proto, both)
	for _, name := range backupJobMethods() {
		r := rules[name]
		r.roles, r.notViewers = RoleAdmin|RoleBackup, true
		rules[name] = r
	}
	markForAudit(rules)
	return rules
}

// backupJobMethods lists the methods that the role backup may call besides those of a viewer.
func backupJobMethods() []string {
	return []string{vipkvpb.Backup_BeginBackup_FullMethodName, vipkvpb.Backup_RenewBackup_FullMethodName,
		vipkvpb.Backup_FinishBackup_FullMethodName, vipkvpb.Backup_ReleaseBackup_FullMethodName,
		vipkvpb.Backup_ListBackupTenants_FullMethodName, vipkvpb.Backup_ReadBackup_FullMethodName,
		vipkvpb.Backup_ReadClusterRecords_FullMethodName}
}

// Check returns a *DeniedError unless the principal may call the method that r describes. The parameter method is used
// only in the error. Viewers and backup jobs may call the methods of administrators that do not write, and open pipes.
// Backup jobs, but not viewers, may also call backupJobMethods.
func (r Rule) Check(p Principal, method string) error {
	reason := ""
	switch {
	case r.Public:
		return nil
	case p.policy.Missing() && r.roles == RoleTenant:
		reason = fmt.Sprintf("the tenant has no role %q; `vipkv tenant role set` makes it", p.policy.role)
	case p.role&r.roles != 0:
		return nil
	case p.role.IsOperator() && r.notViewers:
		reason = "this needs a credential with the role backup, or the admin credential"
	case p.role.IsOperator() && r.roles&RoleAdmin != 0:
		if !r.Writes || r.OpensPipe {
			return nil
		}
		reason = fmt.Sprintf("the role %s may change nothing; this needs the admin credential", p.role)
	case r.roles == 0:
		reason = "no such method"
	case p.role == 0:
		reason = "the caller is not authenticated"
	case p.role.IsOperator():
		reason = "the " + p.role.String() + " credential has no access to tenants' data; " +
			"use a credential of the tenant"
	default:
		reason = "this needs the admin credential"
	}
	return &DeniedError{Method: method, Reason: reason}
}
