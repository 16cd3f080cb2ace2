package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/input"
)

const credentialsBytesMax = 32 << 20 // about 200,000 tenants

// credentials holds one credential for each tenant, kept in a file that only its owner can read.
type credentials struct {
	file     string // if empty, the credentials are kept in memory only
	byTenant map[string]string
}

// loadCredentials reads a file of credentials. If the file does not exist, the result is empty.
func loadCredentials(file string) (*credentials, error) {
	c := &credentials{file: file, byTenant: make(map[string]string)}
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
	if err := input.DecodeJSON(b, &c.byTenant); err != nil {
		return nil, fmt.Errorf("read credentials %s: %w", file, err)
	}
	if c.byTenant == nil { // the file contains null
		c.byTenant = make(map[string]string)
	}
	return c, nil
}

// set stores a tenant's credential and saves the file durably.
func (c *credentials) set(tenant, credential string) error {
	if c.byTenant[tenant] == credential {
		return nil
	}
	c.byTenant[tenant] = credential
	if c.file == "" {
		return nil
	}
	return writeJSONFile(c.file, c.byTenant)
}

// writeJSONFile atomically replaces a file with the JSON encoding of v. Only its owner can read it.
func writeJSONFile(file string, v any) (err error) {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(file, append(b, '\n'))
}

// replaceFile replaces a file atomically and durably. Only its owner can read it.
func replaceFile(file string, content []byte) error {
	if err := encryption.WritePrivate(file, content); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}
