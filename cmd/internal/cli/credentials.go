package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/importer"
	"github.com/vipkv/vipkv/proto/input"
)

const credentialsBytesMax = 32 << 20 // about 200,000 tenants

// Credentials holds one credential for each tenant, kept in a file that only its owner can read.
type Credentials struct {
	File     string // if empty, the credentials are kept in memory only
	ByTenant map[string]string
}

// LoadCredentials reads a file of credentials. If the file does not exist, the result is empty.
func LoadCredentials(file string) (*Credentials, error) {
	c := &Credentials{File: file, ByTenant: make(map[string]string)}
	if file == "" {
		return c, nil
	}
	b, err := input.ReadAtMost(file, credentialsBytesMax)
	if errors.Is(err, os.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read credentials: %w", err)
	}
	if err := input.DecodeJSON(b, &c.ByTenant); err != nil {
		return nil, fmt.Errorf("read credentials %s: %w", file, err)
	}
	if c.ByTenant == nil { // the file contains null
		c.ByTenant = make(map[string]string)
	}
	return c, nil
}

// Set stores a tenant's credential and saves the file durably.
func (c *Credentials) Set(tenant, credential string) error {
	if c.ByTenant[tenant] == credential {
		return nil
	}
	c.ByTenant[tenant] = credential
	if c.File == "" {
		return nil
	}
	return WriteJSONFile(c.File, c.ByTenant)
}

// WriteJSONFile atomically replaces a file with the JSON encoding of v. Only its owner can read it.
func WriteJSONFile(file string, v any) (err error) {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return ReplaceFile(file, append(b, '\n'))
}

// ReplaceFile replaces a file atomically and durably. Only its owner can read it.
func ReplaceFile(file string, content []byte) error {
	if err := encryption.WritePrivate(file, content); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}

// SaveCredential saves a new credential of a loaded tenant. If the tenant was complete before, a saved one stays.
func SaveCredential(ctx context.Context, cl *client.Client, creds *Credentials, tenant string, before bool) error {
	saved := ""
	if before {
		saved = creds.ByTenant[tenant]
	}
	credential, _, err := importer.EnsureTenant(ctx, cl.Admin(), tenant, saved)
	if err != nil {
		return err
	}
	return creds.Set(tenant, credential)
}
