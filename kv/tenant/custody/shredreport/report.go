// Package shredreport is the format of the signed report of a shredded tenant. docs/reference/files.md describes it.
package shredreport

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/proto/input"
)

const format = "vipkv-shred-report-1"

// Report says what was destroyed, and what can still be opened.
type Report struct {
	Cluster  string    `json:"cluster_id"`
	Tenant   string    `json:"tenant"`
	TenantID uint32    `json:"tenant_id"`
	Domain   string    `json:"domain_id"`
	Created  time.Time `json:"created"`
	Deleted  time.Time `json:"deleted"`
	Reported time.Time `json:"reported"`
	DataKeys []uint32  `json:"data_keys"` // those that the tenant had at its deletion
	Holders  []Holder  `json:"key_holders"`
	Nodes    []Node    `json:"nodes"`
	Copies   []Copy    `json:"other_tenants"`
	// Complete is false if a step failed, so that the shred should be repeated.
	Complete bool `json:"complete"`
	// Final is true if Remaining is empty.
	Final bool `json:"final"`
	// Remaining lists the known ways in which the tenant's values can still be read.
	Remaining []string `json:"can_still_be_opened"`
	// NotCovered lists what no shred can reach, or know of.
	NotCovered []string `json:"not_covered"`
}

// Holder is a key that has wrapped keys of the tenant.
type Holder struct {
	Service   string `json:"key_service"`
	Address   string `json:"address,omitempty"`
	Key       string `json:"key,omitempty"`
	Destroyed bool   `json:"destroyed"`
	// InheritedFrom is the other cluster that has made the key, or "unknown". It is empty for a key of this cluster.
	InheritedFrom string `json:"inherited_from,omitempty"`
}

// Node says whether a node has confirmed that it has no key of the tenant in its memory.
type Node struct {
	ID      uint64 `json:"id"`
	Dropped bool   `json:"dropped_keys"`
}

// Copy is another tenant of the cluster that has, or had, some of the same data under keys of its own.
type Copy struct {
	Tenant   string `json:"tenant"`
	TenantID uint32 `json:"tenant_id"`
	Relation string `json:"relation"` // copy, source, predecessor, successor, or one such as "copy of its source"
	Deleted  bool   `json:"deleted"`
}

// file is a signed report. The signature covers Report without its insignificant white space.
type file struct {
	Format    string          `json:"format"`
	Report    json.RawMessage `json:"report"`
	Authority []byte          `json:"authority"` // the signer's certificate, DER
	Signature []byte          `json:"signature"`
}

// Sign returns the file of a report.
func Sign(r *Report, signer *authority.Authority) ([]byte, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	signature, err := signer.SignDocument(body)
	if err != nil {
		return nil, fmt.Errorf("sign the report: %w", err)
	}
	b, err := json.MarshalIndent(file{format, body, signer.Certificate(), signature}, "", "  ")
	return append(b, '\n'), err
}

// Open checks the signature of a report's file, and returns the report and its signer. Anybody can make an authority, so
// the caller must check that it knows the signer. Only white space may differ from the result of Sign.
func Open(content []byte) (*Report, *x509.Certificate, error) {
	text, err := input.Text(content)
	if err != nil {
		return nil, nil, err
	}
	var compact bytes.Buffer
	var f file
	if err := json.Compact(&compact, text); err != nil {
		return nil, nil, fmt.Errorf("not a shred report: %w", err)
	}
	if json.Unmarshal(compact.Bytes(), &f) != nil || f.Format != format {
		return nil, nil, fmt.Errorf("not a shred report of the format %s", format)
	}
	// Added or repeated fields would be unsigned, and could mislead a reader of the file.
	if again, err := json.Marshal(f); err != nil || !bytes.Equal(again, compact.Bytes()) {
		return nil, nil, errors.New("the file was changed: it does not have exactly the fields of a report")
	}
	signer, err := x509.ParseCertificate(f.Authority)
	if err != nil || !authority.SignedDocument(signer, f.Report, f.Signature) {
		return nil, nil, errors.New("the report was changed: its signature does not match")
	}
	r := new(Report)
	if err := json.Unmarshal(f.Report, r); err != nil {
		return nil, nil, fmt.Errorf("the signed report is malformed: %w", err)
	}
	return r, signer, nil
}
