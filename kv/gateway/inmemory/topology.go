package inmemory

import (
	"context"
	"path"

	"github.com/vipkv/vipkv/kv/gateway/admin"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Node is one of the servers through which clients reach the services.
type Node struct {
	Address   string
	Up, Leads bool
}

// withoutCluster reports whether a method works without replicas, a placement driver, quotas and key services.
func withoutCluster(fullMethod string) bool {
	service, method := path.Split(fullMethod)
	if service != "/vipkv.v1.Admin/" && service != "/vipkv.v1.Account/" {
		return true
	}
	switch method {
	case "Status", "ListNodes", "ListRanges",
		"CreateTenant", "GetTenant", "ListTenants", "SuspendTenant", "ResumeTenant", "DeleteTenant",
		"SetTenantRetention", "SetTenantHistory", "GetTenantHistory", "ListTenantConsumers", "ReleaseConsumer",
		"CreateCredential", "CreateLimitedCredential", "ListCredentials", "RevokeCredential", "GetOwnAccess",
		"SetRole", "GetRole", "ListRoles", "DeleteRole", "AddTokenKey", "ListTokenKeys", "RevokeTokenKey":
		return true
	}
	return false
}

// topology describes the nodes and the range, in place of the placement driver.
type topology struct {
	// These are nil. The calls that withoutCluster accepts use only the methods below.
	admin.Cluster
	admin.Custody

	nodes func() []Node
	desc  *internalpb.Descriptor
}

// addEndpoints names the leader and the replicas in the answer of a Locate.
func (t topology) addEndpoints(located *vipkvpb.LocateResponse) {
	for _, n := range t.nodes() {
		for _, r := range located.Ranges {
			if r.ReplicaEndpoints = append(r.ReplicaEndpoints, n.Address); n.Leads {
				r.LeaderEndpoint = n.Address
			}
		}
	}
}

func (t topology) view() *internalpb.ClusterViewResponse {
	// As in a real cluster, the range of the tenants begins after the system tenant's keys.
	desc := &internalpb.Descriptor{RangeId: t.desc.RangeId, Epoch: t.desc.Epoch, Start: keys.TenantPrefix(1)}
	only := &internalpb.RangeStatus{Range: &internalpb.RangeHeartbeat{Desc: desc}}
	v := &internalpb.ClusterViewResponse{Ranges: []*internalpb.RangeStatus{only}, Health: &internalpb.ClusterHealth{Ranges: 1}}
	for i, n := range t.nodes() {
		id := uint64(i + 1)
		s := &internalpb.StoreStatus{State: vipkvpb.NodeState_NODE_STATE_LOST, Replicas: 1, Store: &internalpb.StoreInfo{StoreId: id},
			Node: &internalpb.NodeInfo{NodeId: id, ClientAddress: n.Address, Version: buildName, NewestVersion: uint32(version.Newest)}}
		if n.Up {
			s.State = vipkvpb.NodeState_NODE_STATE_LIVE
		}
		if n.Leads {
			v.DriverNode, only.LeaderStore, s.Leaders = id, id, 1
		}
		v.Stores = append(v.Stores, s)
	}
	return v
}

// View implements admin.Cluster.
func (t topology) View(context.Context) (*internalpb.ClusterViewResponse, error) {
	return t.view(), nil
}

// ViewPart implements admin.Cluster.
func (t topology) ViewPart(context.Context, *internalpb.ClusterViewRequest) (*internalpb.ClusterViewResponse, error) {
	return t.view(), nil
}

// PingAll implements admin.Cluster.
func (t topology) PingAll(context.Context) []*internalpb.StoreStatus { return t.view().Stores }

// ServiceProblems implements admin.Custody. There are no external key services.
func (topology) ServiceProblems(context.Context, []*internalpb.StoreStatus) []*vipkvpb.Problem {
	return nil
}
