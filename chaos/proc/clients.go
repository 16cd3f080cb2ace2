package proc

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
)

// Open returns a client with the given credential.
func (c *Cluster) Open(ctx context.Context, credential string) (*client.Client, error) {
	return client.Open(ctx, client.Options{
		Endpoints: c.Endpoints(), Credential: credential,
	})
}

// openPatient is like Open, but the client has the long timeout callWithin, so that its calls do not fail on a slow
// machine.
func (c *Cluster) openPatient(ctx context.Context, credential string) (*client.Client, error) {
	return client.Open(ctx, client.Options{
		Endpoints: c.Endpoints(), Credential: credential, Timeout: callWithin,
	})
}

// Admin returns a client with the admin credential that knows all nodes.
func (c *Cluster) Admin(ctx context.Context) (*client.Admin, error) {
	if c.admin == nil || c.known < len(c.nodes) {
		key, err := c.AdminCredential()
		if err != nil {
			return nil, err
		}
		fresh, err := c.openPatient(ctx, key)
		if err != nil {
			return nil, err
		}
		c.opened = append(c.opened, fresh) // Close closes it; the previous client may still be in use
		c.admin, c.known = fresh, len(c.nodes)
	}
	return c.admin.Admin(), nil
}

// Tenant returns a client of a tenant, and creates the tenant on first use.
func (c *Cluster) Tenant(ctx context.Context, name string) (*client.Client, error) {
	if cl := c.tenant[name]; cl != nil {
		return cl, nil
	}
	key, err := c.NewTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	cl, err := c.openPatient(ctx, key)
	if err != nil {
		return nil, err
	}
	c.tenant[name], c.opened = cl, append(c.opened, cl)
	return cl, nil
}

// NewTenant creates a tenant and returns its credential.
func (c *Cluster) NewTenant(ctx context.Context, name string) (string, error) {
	a, err := c.Admin(ctx)
	if err != nil {
		return "", err
	}
	_, key, err := a.CreateTenant(ctx, name)
	if err != nil {
		return "", fmt.Errorf("make tenant %s: %w", name, err)
	}
	return key, nil
}
