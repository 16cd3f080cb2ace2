package main

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newTenant(a *app) *cobra.Command {
	return newGroup("tenant", "Manage tenants, with their API keys, roles and quotas (needs the admin credential)",
		newTenantCreate(a), newTenantList(a), newTenantShow(a), newTenantSet(a), newCredentials(a, false),
		newTenantPlace(a), newTenantRole(a), newTenantTokenKey(a),
		newTenantQuota(a), newTenantUsage(a), newTenantReport(a), newTenantTop(a), newTenantRetain(a),
		newTenantKey(a), newTenantShred(a), newTenantVerifyShred(a),
		newTenantClone(a), newTenantReplace(a), newTenantDigest(a),
		newTenantSuspend(a), newTenantResume(a), newTenantDelete(a))
}

func newTenantCreate(a *app) *cobra.Command {
	var service string
	create := &cobra.Command{
		Use: "create NAME", Short: "Create a tenant, and print its first credential", Args: argsBetween(1, 1),
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := checkKeyServiceFlag(c, service); err != nil {
				return err
			}
			t, credential, err := createTenant(c.Context(), cl.Admin(), args[0], service)
			if err != nil {
				return fmt.Errorf("tenant %q: %w", args[0], err)
			}
			if a.json {
				o := tenantJSON(t)
				o["credential"] = credential
				return a.printJSON(o)
			}
			return a.printf("tenant %s created, id %d\ncredential, which cannot be shown again: %s\n", t.Name, t.Id, credential)
		}),
	}
	create.Flags().StringVar(&service, "key-service", "", "keep the tenant's key in this service of the nodes' --key-services (default: keyfile)")
	return create
}

func newTenantList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List all tenants", Args: argsBetween(0, 0),
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			tenants, err := cl.Admin().ListTenants(c.Context())
			if err != nil {
				return err
			}
			return a.printTenants(tenants)
		}),
	}
}

func tenantJSON(t *vipkvpb.Tenant) object {
	o := object{
		"id": t.Id, "name": t.Name, "state": proto.Word(t.Phase), "created_ms": t.CreatedMs, "credentials": t.Credentials,
	}
	if t.KeepMs != 0 {
		o["keep_ms"] = t.KeepMs
	}
	if from := t.Origin; from != nil {
		o["origin"] = object{"kind": from.Kind, "tenant": from.Tenant, "at": from.At}.withText("at")
	}
	var predecessors []object
	for _, s := range tenant.Predecessors(t.Id, t.Successions) {
		predecessors = append(predecessors,
			object{"id": s.PredecessorId, "domain_id": fmt.Sprintf("%016x", s.PredecessorDomain), "replaced": s.At}.withText("replaced"))
		o["predecessors"] = predecessors
	}
	if t.Fenced {
		o["fenced"] = true
	}
	if t.StoredBytes != nil {
		o["stored_bytes"] = *t.StoredBytes
	}
	if d := t.Deletion; d != nil {
		o["deletion"] = object{
			"keys_destroyed": d.KeysDestroyed, "bytes_deleted": d.BytesDeleted,
			"ranges_left": d.RangesLeft,
		}
	}
	return o
}

func (a *app) printTenants(tenants []*vipkvpb.Tenant) error {
	if a.json {
		out := make([]object, len(tenants))
		for i, t := range tenants {
			out[i] = tenantJSON(t)
		}
		return a.printJSON(object{"tenants": out})
	}
	rows := [][]string{{"ID", "NAME", "STATE", "CREDENTIALS", "CREATED"}}
	for _, t := range tenants {
		rows = append(rows, []string{
			strconv.Itoa(int(t.Id)), t.Name, proto.Word(t.Phase), strconv.Itoa(int(t.Credentials)),
			input.FormatTime(time.UnixMilli(t.CreatedMs)),
		})
	}
	return a.table(rows)
}
