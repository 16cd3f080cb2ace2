package authz

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	_ "google.golang.org/grpc/health/grpc_health_v1"
	_ "google.golang.org/grpc/reflection/grpc_reflection_v1"
	_ "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	_ "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func principal(t testing.TB, tenant proto.TenantID, role Role) Principal {
	t.Helper()
	p, err := NewPrincipal(tenant, role)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// methods lists the full names of all methods of the services in a protobuf package.
func methods(pkg protoreflect.FullName) (names []string) {
	protoregistry.GlobalFiles.RangeFilesByPackage(pkg, func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				names = append(names, "/"+string(s.FullName())+"/"+string(s.Methods().Get(j).Name()))
			}
		}
		return true
	})
	return names
}

// TestRules compares the rule of every method with the lists below. It fails for a new method until the method is in a
// list, so that its permission is a decision.
func TestRules(t *testing.T) {
	reads := map[string]string{
		"KV": "Get BatchGet Scan Begin Progress Barriers Versions Locks Locate", "Streams": "Read Seek BatchLast Head BatchHead List",
		"Admin": "GetDecommission GetTenantPlacement GetSystemRangePlacement GetRange ListOperators " +
			"ListEvents GetRole ListRoles ListTokenKeys " +
			"GetTenant ListTenants ListCredentials ListRootKeys GetAuthority ListNodes ListRanges Status Profile " +
			"TopRanges Capacity KeyMap ListTenantUse " +
			"GetQuota TopTenants ListUsage " +
			"GetTenantKeys " +
			"UpgradeStatus ListSettings",
	}
	writes := map[string]string{
		"KV":      "Put Delete DeleteRange Add AddExpiring SetMax Lock Commit CommitWithConversations SetBarrier ReleaseBarrier",
		"Streams": "Append AppendRemembered BatchAppend Replace Redact Truncate Retain DeleteStream",
		"Admin": "DecommissionNode MarkNodeDead PlaceTenant PlaceSystemRange ConfirmTenantPlacement MoveReplica CancelOperator " +
			"CreateLimitedCredential SetRole DeleteRole AddTokenKey RevokeTokenKey " +
			"MergeRange VerifyRange ConfirmRecovery " +
			"CreateTenant CreateCredential RevokeCredential SuspendTenant ResumeTenant DeleteTenant " +
			"ActivateRootKey ReplaceAuthority EndAuthority TransferLeader SplitRange CreateJoinToken CorrectClock " +
			"SetQuota SetTenantRetention SetTenantHistory " +
			"CreateTenantUnder RotateTenantKeys ShredTenant " +
			"RemoveNode DrainNode FinishUpgrade ChangeSettings",
	}
	reads["Watch"], reads["Admin"] = "Changes Subscribe ListConsumers", reads["Admin"]+" GetTenantHistory ListTenantConsumers"
	writes["Watch"], writes["Admin"] = "RegisterConsumer", writes["Admin"]+" ReleaseConsumer"
	reads["Conversations"], writes["Conversations"] = "Members History Inbox", "SetMembers SetMembersIf Send MarkRead Amend Annotate EraseUser EraseUserBefore Import"
	writes["Conversations"] += " SendWithOptions ImportWithLabels SetState MarkThreadRead"
	want := map[string]Rule{}
	for _, service := range []string{"KV", "Streams", "Conversations", "Watch", "Admin"} {
		admin, role := service == "Admin", RoleTenant
		if admin {
			role = RoleAdmin
		}
		for _, m := range strings.Fields(reads[service]) {
			want["/vipkv.v1."+service+"/"+m] = Rule{roles: role}
		}
		for _, m := range strings.Fields(writes[service]) {
			want["/vipkv.v1."+service+"/"+m] = Rule{Writes: true, Manages: admin, roles: role}
		}
	}
	for _, m := range strings.Fields("BeginRestore Load PrepareLoad MarkLoaded FinishRestore " +
		"EraseTenantUser EraseTenantUserBefore ReplaceTenant OpenFrame LoadClusterRecords") {
		want["/vipkv.v1.Restore/"+m] = Rule{Writes: true, Manages: true, roles: RoleAdmin}
	}
	for _, m := range strings.Fields("GetOwnAccess GetOwnQuota ListOwnUsage GetOwnReport") {
		want["/vipkv.v1.Account/"+m] = Rule{roles: RoleTenant}
	}
	for _, m := range strings.Fields("GetFigures ListTenantFigures ListSlowCalls GetTenantReport") {
		want["/vipkv.v1.Monitor/"+m] = Rule{roles: RoleAdmin}
	}
	for _, m := range strings.Fields("GetAuditManifest ReadAudit ReadAuditFile CheckAudit") {
		want["/vipkv.v1.Audit/"+m] = Rule{roles: RoleAdmin}
	}
	for _, m := range strings.Fields("GetSite GetStandbyStatus") {
		want["/vipkv.v1.Standby/"+m] = Rule{roles: RoleAdmin}
	}
	for _, m := range strings.Fields("Pair Unpair AddStandby VerifyStandby SwitchStandby PromoteStandby ResumeStandby RejoinStandby RemoveStandby") {
		want["/vipkv.v1.Standby/"+m] = Rule{Writes: true, Manages: true, roles: RoleAdmin}
	}
	want["/vipkv.v1.Backup/ListBackups"] = Rule{roles: RoleAdmin}
	for _, m := range strings.Fields("ListBackupTenants ReadBackup ReadClusterRecords") {
		want["/vipkv.v1.Backup/"+m] = Rule{notViewers: true, roles: RoleAdmin | RoleBackup}
	}
	for _, m := range strings.Fields("BeginBackup RenewBackup FinishBackup ReleaseBackup") {
		want["/vipkv.v1.Backup/"+m] = Rule{Writes: true, Manages: true, notViewers: true, roles: RoleAdmin | RoleBackup}
	}
	markForAudit(want)
	want["/vipkv.v1.CallLog/ListCalls"] = Rule{roles: RoleTenant | RoleAdmin}
	want["/vipkv.v1.Pipe/Connect"] = Rule{Writes: true, OpensPipe: true, roles: RoleTenant | RoleAdmin}
	want["/vipkv.v1.Pipe/Share"] = Rule{Writes: true, OpensPipe: true, SharesPipe: true, roles: RoleTenant | RoleAdmin}
	for _, m := range methods("grpc.health.v1") {
		want[m] = Rule{Public: true}
	}
	for _, m := range append(methods("grpc.reflection.v1"), methods("grpc.reflection.v1alpha")...) {
		want[m] = Rule{roles: RoleTenant | RoleAdmin}
	}
	for _, m := range append(methods("vipkv.v1"), methods("vipkv.node.v1")...) {
		if got := Rules()[m]; got != want[m] {
			t.Errorf("%s: %+v", m, got)
		}
	}
	for m, rule := range want {
		if got := Rules()[m]; got != rule || rule == (Rule{}) {
			t.Errorf("%s: %+v, want %+v", m, got, rule)
		}
	}
}

func TestCheck(t *testing.T) {
	tenant, admin := principal(t, 7, RoleTenant), principal(t, 0, RoleAdmin)
	for _, c := range []struct {
		p      Principal
		method string
		want   string // empty: allowed
	}{
		{tenant, "/vipkv.v1.KV/Get", ""},
		{tenant, "/vipkv.v1.Streams/Append", ""},
		{tenant, "/vipkv.v1.Admin/CreateTenant", "admin credential"},
		{tenant, "/vipkv.v1.Admin/Status", "admin credential"},
		{tenant, "/grpc.health.v1.Health/Check", ""},
		{admin, "/vipkv.v1.Admin/CreateTenant", ""},
		{admin, "/vipkv.v1.KV/Get", "no access to tenants' data"},
		{Principal{}, "/vipkv.v1.KV/Get", "not authenticated"},
		{Principal{}, "/grpc.health.v1.Health/Check", ""},
		{Principal{}, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "not authenticated"},
		{tenant, "vipkv.v1.KV/Get", "no such method"},
		{tenant, "", "no such method"},
		{tenant, "/", "no such method"},
		{tenant, "//vipkv.v1.KV/Get", "no such method"},
		{tenant, "/vipkv.v1.KV/Get/", "no such method"},
		{tenant, "/vipkv.v1.KV/get", "no such method"},
		{tenant, "/vipkv.v1.KV/Drop", "no such method"},
		{admin, "/vipkv.node.v1.Ranges/Execute", "no such method"},
	} {
		err := Rules()[c.method].Check(c.p, c.method)
		if c.want == "" {
			if err != nil {
				t.Errorf("%v %s: %v", c.p, c.method, err)
			}
			continue
		}
		var denied *DeniedError
		if !errors.As(err, &denied) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v %s: %v, want %q", c.p, c.method, err, c.want)
		}
		if code := status.Code(rpcerr.Encode(err)); code != codes.PermissionDenied {
			t.Errorf("%v %s: code %v", c.p, c.method, code)
		}
	}
}

func TestNewPrincipal(t *testing.T) {
	for _, c := range []struct {
		tenant proto.TenantID
		role   Role
		ok     bool
	}{
		{1, RoleTenant, true}, {keys.MaxTenant, RoleTenant, true}, {0, RoleAdmin, true},
		{0, RoleTenant, false}, {keys.MaxTenant + 1, RoleTenant, false}, {1, RoleAdmin, false},
		{1, 0, false}, {0, RoleAdmin | RoleTenant, false},
	} {
		p, err := NewPrincipal(c.tenant, c.role)
		if (err == nil) != c.ok || !c.ok && p != (Principal{}) {
			t.Errorf("%d %v: %v, %v", c.tenant, c.role, p, err)
		}
	}
	for s, want := range map[string]Role{"tenant": RoleTenant, "admin": RoleAdmin, "system": 0, "": 0, "Admin": 0} {
		if r, err := ParseRole(s); r != want || (err == nil) != (want != 0) {
			t.Errorf("%q: %v, %v", s, r, err)
		}
	}
}

func drawKey(t *rapid.T, name string) []byte {
	b := rapid.SampledFrom([]byte{0, 1, 'i', 'k', 's', 0xfe, 0xff})
	return rapid.SliceOfN(b, 0, 6).Draw(t, name)
}

func drawTenant(t *rapid.T) proto.TenantID {
	return proto.TenantID(rapid.OneOf(rapid.SampledFrom([]uint32{1, 0xff, 0xffff, uint32(keys.MaxTenant)}),
		rapid.Uint32Range(1, uint32(keys.MaxTenant))).Draw(t, "tenant"))
}

// TestOwns checks for random keys and spans that Owns accepts all plain keys and streams of the principal's tenant, and
// no others (I2).
func TestOwns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tenant := drawTenant(t)
		p, err := NewPrincipal(tenant, RoleTenant)
		if err != nil {
			t.Fatal(err)
		}
		key := func(name string) []byte {
			near := proto.TenantID(uint32(tenant) + uint32(rapid.IntRange(-1, 1).Draw(t, name+" tenant")))
			return append(keys.TenantPrefix(near), drawKey(t, name)...)
		}
		start, end := key("start"), key("end")
		first, last := append(keys.TenantPrefix(tenant), 'k'), append(keys.TenantPrefix(tenant), 't')
		want := bytes.Compare(first, start) <= 0 && bytes.Compare(start, end) <= 0 && bytes.Compare(end, last) <= 0
		if got := p.Owns(start, end); got != want {
			t.Fatalf("[%x, %x) of tenant %d: %v", start, end, tenant, got)
		}
		if p.Owns(start, nil) {
			t.Fatal("a tenant owns the end of all keys")
		}
	})
	key := keys.Plain(0, []byte("a"))
	if (Principal{}).Owns(key, append(key, 0)) || principal(t, 0, RoleAdmin).Owns(key, append(key, 0)) {
		t.Error("a caller without a tenant owns keys")
	}
}

// TestClip checks that Clip returns the part of a range that has the tenant's keys, without the tenant's prefix.
func TestClip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tenant := drawTenant(t)
		p, err := NewPrincipal(tenant, RoleTenant)
		if err != nil {
			t.Fatal(err)
		}
		bound := func(name string) []byte {
			near := uint32(tenant) + uint32(rapid.IntRange(-1, 1).Draw(t, name+" tenant"))
			b, _ := keys.TenantSpan(proto.TenantID(near))
			b = append(b, drawKey(t, name)...)
			return b[:rapid.IntRange(0, len(b)).Draw(t, name+" length")]
		}
		start, end := bound("start"), bound("end")
		from, to, ok := p.Clip(start, end)
		first, _ := keys.TenantSpan(tenant)
		key := drawKey(t, "key")
		full := append(first, key...)
		in := bytes.Compare(start, full) <= 0 && (len(end) == 0 || bytes.Compare(full, end) < 0)
		seen := ok && bytes.Compare(from, key) <= 0 && (len(to) == 0 || bytes.Compare(key, to) < 0)
		if in != seen {
			t.Fatalf("[%x, %x) of tenant %d: [%x, %x) %v; key %x is in it: %v, is seen: %v",
				start, end, tenant, from, to, ok, full, in, seen)
		}
	})
	if _, _, ok := (Principal{}).Clip(nil, nil); ok {
		t.Error("nobody sees something")
	}
}
