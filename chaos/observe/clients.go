package observe

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
)

// Open returns a client that uses credential and knows the addresses of all nodes. CloseClients closes it.
func (v *View) Open(credential string) (*client.Client, error) {
	o := v.cluster.ClientOptions()
	o.Credential = credential
	cl, err := client.Open(context.Background(), o)
	if err == nil {
		v.opened = append(v.opened, cl)
	}
	return cl, err
}

// CloseClients closes all clients that Open, Admin and Tenant have returned.
func (v *View) CloseClients() (err error) {
	for _, cl := range v.opened {
		err = errors.Join(err, cl.Close())
	}
	v.opened, v.admin = nil, nil
	clear(v.tenants)
	return err
}

// AdminCredential returns the cluster's admin credential. It waits until node 1 has written it.
func (v *View) AdminCredential() (secret string, err error) {
	err = WaitFor(context.Background(), v.timeout, "read admin credential", func() (string, error) {
		b, err := os.ReadFile(v.AdminFile)
		if secret = strings.TrimSpace(string(b)); secret != "" {
			return "", nil
		}
		if !v.cluster.Running(1) {
			return "", errors.Join(errors.New("node 1 has ended"), err)
		}
		return "the file is missing or empty", nil
	})
	return secret, err
}

// Admin returns a client with the admin credential.
func (v *View) Admin(context.Context) (*client.Admin, error) {
	if v.admin == nil {
		if err := v.OpenAdmin(); err != nil {
			return nil, err
		}
	}
	return v.admin.Admin(), nil
}

// OpenAdmin opens a new admin client, which knows the addresses of all current nodes. Admin returns it from then on.
func (v *View) OpenAdmin() error {
	secret, err := v.AdminCredential()
	if err == nil {
		v.admin, err = v.Open(secret)
	}
	return err
}

// Tenant returns a client of a tenant, and creates the tenant on first use.
func (v *View) Tenant(ctx context.Context, name string) (*client.Client, error) {
	if cl := v.tenants[name]; cl != nil {
		return cl, nil
	}
	credential, err := v.NewTenant(ctx, name)
	if err == nil {
		v.tenants[name], err = v.Open(credential)
	}
	return v.tenants[name], err
}

// NewTenant creates a tenant and returns its credential.
func (v *View) NewTenant(ctx context.Context, name string) (string, error) {
	a, err := v.Admin(ctx)
	if err != nil {
		return "", err
	}
	_, credential, err := a.CreateTenant(ctx, name)
	if err != nil {
		return "", fmt.Errorf("make tenant %s: %w", name, err)
	}
	return credential, nil
}
