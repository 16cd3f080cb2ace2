// Package identity manages a node's identity directory, which is kept outside the data directory. It holds:
//   - The node's private key and member certificate, by which other nodes recognise it. The certificate holds the
//     node's ids, and is signed by the cluster's certificate authority ("the authority"). A copy of the data directory
//     contains neither the key nor the certificate, so a node that is started on such a copy cannot connect to the
//     cluster.
//   - The generation, a counter that a running node regularly increments, first in the data directory and then in the
//     identity directory. So if the data directory has the lower generation, it has been replaced by an old copy.
//   - An operator's instruction to create or join a cluster, until the node has carried it out.
//
// Files of the directory, all readable only by the owner:
//
//	member.pem        key, member certificate and the authority's certificate of a node that belongs to a cluster
//	pending.pem       key of a joining node; Certify adds the two certificates once the cluster admits the node
//	generation        a copy of the data directory's generation
//	order.json        an operator's instruction to create or join a cluster (see Instruction)
//	superseded        the id of the cluster that has replaced the node's (see Dir.MarkSuperseded)
//	admin.credential  the first admin credential of a new cluster (see Dir.AdminCredentialPath)
//
// Invariants:
//
//	I1. Each file is replaced as a whole and durably.
//	I2. member.pem is written last, by Confirm, once the node's ids are durable in the data directory. After a
//	    crash before Confirm, the node joins again with the same key.
//	I3. The generation in the identity directory never exceeds the one in the data directory, unless
//	    the data directory is an old copy.
//
// How to test it: go test ./kv/node/identity.
//
// The design is explained in ADR 0016.
package identity

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/peering"
)

const (
	memberFile      = "member.pem"
	pendingFile     = "pending.pem"
	generationFile  = "generation"
	instructionFile = "order.json"

	keyBlock, certificateBlock = "PRIVATE KEY", "CERTIFICATE"
)

// ErrDamaged means that member.pem, pending.pem or generation can be read, but has no valid content.
var ErrDamaged = errors.New("the file is damaged")

// Dir is the path of an identity directory.
type Dir string

// DirFor returns the default identity directory for a data directory.
func DirFor(dataDir string) Dir { return Dir(filepath.Clean(dataDir) + ".identity") }

func (d Dir) file(name string) string { return filepath.Join(string(d), name) }

// Make creates the directory, durably.
func (d Dir) Make() error { return encryption.MakePrivateDir(string(d)) }

// Member returns the node's identity as a member of a cluster. It returns nil if the node has not joined a cluster yet.
func (d Dir) Member() (*peering.Identity, error) {
	id, err := d.load(memberFile)
	if err == nil && id != nil && id.Certificate == nil {
		return nil, fmt.Errorf("%s has no certificate: %w", d.file(memberFile), ErrDamaged)
	}
	return id, err
}

// Pending returns the identity of a node that is joining: a key and, once the cluster has admitted the node, the
// certificates. It returns nil if there is no pending identity.
func (d Dir) Pending() (*peering.Identity, error) { return d.load(pendingFile) }

// EnsurePending returns the pending identity. If there is none, it creates one with a new private key.
func (d Dir) EnsurePending() (*peering.Identity, error) {
	id, err := d.Pending()
	if err != nil || id != nil {
		return id, err
	}
	der, err := authority.NewKey()
	if err != nil {
		return nil, err
	}
	if err := d.write(pendingFile, encode(der)); err != nil {
		return nil, err
	}
	return d.load(pendingFile)
}

// Certify adds the node's certificate and the authority's certificate, both DER-encoded, to the pending identity.
func (d Dir) Certify(certificate, authorityCert []byte) (*peering.Identity, error) {
	id, err := d.EnsurePending()
	if err != nil {
		return nil, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(id.Key)
	if err != nil {
		return nil, err
	}
	content := encode(key, certificate, authorityCert)
	if _, err := decode(content); err != nil { // do not write certificates that are invalid
		return nil, err
	}
	if err := d.write(pendingFile, content); err != nil {
		return nil, err
	}
	return d.load(pendingFile)
}

// Confirm turns the pending identity into the member identity. The caller must first write the cluster, node and store
// ids durably to the data directory (I2).
func (d Dir) Confirm() error {
	content, err := encryption.ReadPrivate(d.file(pendingFile))
	if err != nil {
		return fmt.Errorf("confirm the node's identity: %w", err)
	}
	if err := d.write(memberFile, content); err != nil {
		return err
	}
	return d.remove(pendingFile)
}

// AdminCredentialPath returns the file to which a node writes the admin credential after `vipkv cluster init`.
func (d Dir) AdminCredentialPath() string { return d.file("admin.credential") }

// Generation returns the generation that SetGeneration last wrote, or 0.
func (d Dir) Generation() (uint64, error) {
	b, err := encryption.ReadPrivate(d.file(generationFile))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", d.file(generationFile), err)
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w: it holds no number", d.file(generationFile), ErrDamaged)
	}
	return n, nil
}

// SetGeneration records the generation of the data directory. The caller must first write the same number durably to
// the data directory (I3).
func (d Dir) SetGeneration(n uint64) error {
	return d.write(generationFile, strconv.AppendUint(nil, n, 10))
}

// Instruction tells a node that belongs to no cluster to create or join one. An operator writes it with `vipkv cluster
// init` or `vipkv node join`. The zero value means that there is no instruction.
type Instruction struct {
	// Init tells the node to make a new cluster.
	Init bool `json:"init,omitempty"`
	// Join lists addresses of nodes of the cluster to join (their ports for other nodes, not for clients). Token is the
	// join token to present to these nodes.
	Join  []string `json:"join,omitempty"`
	Token string   `json:"token,omitempty"`
}

// IsSet reports whether the instruction asks the node to create or join a cluster.
func (in Instruction) IsSet() bool { return in.Init || in.Token != "" }

// Instruction returns the operator's instruction, or the zero value if there is none.
func (d Dir) Instruction() (in Instruction, err error) {
	b, err := encryption.ReadPrivate(d.file(instructionFile))
	if errors.Is(err, os.ErrNotExist) {
		return in, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &in)
	}
	if err != nil {
		return Instruction{}, fmt.Errorf("%s: %w", d.file(instructionFile), err)
	}
	return in, nil
}

// SetInstruction stores an instruction for the node. It replaces an earlier one.
func (d Dir) SetInstruction(in Instruction) error {
	b, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return d.write(instructionFile, b)
}

// ClearInstruction removes the instruction.
func (d Dir) ClearInstruction() error { return d.remove(instructionFile) }

func (d Dir) write(name string, content []byte) error {
	if err := d.Make(); err != nil {
		return err
	}
	if err := encryption.WritePrivate(d.file(name), append(content, '\n')); err != nil {
		return fmt.Errorf("write %s: %w", d.file(name), err)
	}
	return nil
}

func (d Dir) remove(name string) error {
	if err := os.Remove(d.file(name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// load reads the identity in the named file. It returns nil, nil if the file does not exist.
func (d Dir) load(name string) (*peering.Identity, error) {
	content, err := encryption.ReadPrivate(d.file(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.file(name), err)
	}
	id, err := decode(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", d.file(name), ErrDamaged, err)
	}
	return id, nil
}

// encode encodes a private key and any certificates as PEM.
func encode(key []byte, certificates ...[]byte) []byte {
	out := pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: key})
	for _, c := range certificates {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: c})...)
	}
	return out
}

// decode is the inverse of encode. If there are certificates, it checks that the first is a member certificate for the
// key, signed by the second.
func decode(content []byte) (*peering.Identity, error) {
	id := &peering.Identity{}
	var certificates []*x509.Certificate
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		var err error
		switch block.Type {
		case keyBlock:
			id.Key, err = authority.ParseKey(block.Bytes)
		case certificateBlock:
			var c *x509.Certificate
			c, err = x509.ParseCertificate(block.Bytes)
			certificates = append(certificates, c)
		}
		if err != nil {
			return nil, err
		}
	}
	if id.Key == nil || len(certificates) != 0 && len(certificates) != 2 {
		return nil, fmt.Errorf("the file must hold a key and 0 or 2 certificates; it has %d certificates",
			len(certificates))
	}
	if len(certificates) == 0 {
		return id, nil
	}
	id.Certificate, id.Authority = certificates[0], certificates[1]
	var err error
	if id.Member, err = authority.MemberOf(id.Certificate, id.Authority); err != nil {
		return nil, err
	}
	if !id.Key.PublicKey.Equal(id.Certificate.PublicKey) {
		return nil, errors.New("the private key does not match the member certificate")
	}
	return id, nil
}
