// Package contexts keeps named sets of endpoints and credentials for the command line, and decides when they apply.
//
// A Set is the content of one file. Load reads it and Update changes it. Context.Complete adds to what a user gave in
// flags and environment. Set.AddDemo and HoldDemo manage the contexts that vipkv demo creates.
package contexts

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/vipkv/vipkv/proto/credential"
)

const nameLengthMax = 64

// Context says how to reach one cluster. Both credentials are optional.
type Context struct {
	Endpoints       []string `json:"endpoints"`
	Credential      string   `json:"credential,omitempty"` // of a tenant
	AdminCredential string   `json:"admin_credential,omitempty"`
	Plaintext       bool     `json:"plaintext,omitempty"`
	// Demo is the absolute path of the demo that saved the context. It is empty if a user made or changed the context.
	Demo string `json:"demo,omitempty"`
}

// Set holds all contexts of a user.
type Set struct {
	Format   int                `json:"format"`
	Selected string             `json:"selected,omitempty"` // a key of Contexts, or empty
	Contexts map[string]Context `json:"contexts"`
}

// CheckName returns an error unless name can name a context.
func CheckName(name string) error {
	if len(name) > nameLengthMax { // it may be a credential, so the error does not repeat it
		return fmt.Errorf("the name of a context has at most %d characters", nameLengthMax)
	}
	if name == "" || strings.Trim(name, credential.Alphabet+"._-") != "" || strings.ContainsAny(name[:1], "._-") {
		return fmt.Errorf("%q cannot name a context: use letters and digits, and after the first also . _ -", name)
	}
	return nil
}

// Validate returns an error if an endpoint or a credential is malformed. The error contains no secret.
func (c Context) Validate() error {
	if len(c.Endpoints) == 0 {
		return errors.New("a context needs at least one endpoint")
	}
	for _, e := range c.Endpoints {
		host, port, err := net.SplitHostPort(e)
		n, portErr := strconv.ParseUint(port, 10, 16)
		odd := func(r rune) bool { return r == ' ' || r == '/' || r == ',' || !unicode.IsPrint(r) }
		if err != nil || portErr != nil || n == 0 || host == "" || strings.ContainsFunc(host, odd) {
			return fmt.Errorf("the endpoint %q is not host:port", credential.Hide(e))
		}
		if c.Plaintext && host != "localhost" && !net.ParseIP(host).IsLoopback() {
			return fmt.Errorf("plaintext is allowed on loopback only, and the endpoint %s is not on loopback", e)
		}
	}
	if _, err := credential.Parse(c.Credential); c.Credential != "" && err != nil {
		return err
	}
	if _, err := credential.Parse(c.AdminCredential); c.AdminCredential != "" && err != nil {
		return fmt.Errorf("admin credential: %w", err)
	}
	return nil
}

// Connection is what a command needs to reach a cluster. A zero field was not given.
type Connection struct {
	Endpoints  []string
	Credential string
	Plaintext  bool
}

// Complete fills what is missing in given from c, and reports whether c applies. It prefers the admin credential if
// admin is true, and the tenant's otherwise.
//
// Unless force is set, c applies only to its own cluster. Its credential goes to no endpoint that c does not list, and
// its endpoints get no credential of another cluster.
func (c Context) Complete(given Connection, admin, force bool) (_ Connection, applies bool) {
	foreign := func(endpoint string) bool { return !slices.Contains(c.Endpoints, endpoint) }
	if !force && (slices.ContainsFunc(given.Endpoints, foreign) || c.isOfAnotherCluster(given.Credential)) {
		return given, false
	}
	if len(given.Endpoints) == 0 {
		given.Endpoints = c.Endpoints
	}
	if given.Credential == "" {
		given.Credential = c.Credential
		if c.Credential == "" || (admin && c.AdminCredential != "") {
			given.Credential = c.AdminCredential
		}
	}
	given.Plaintext = given.Plaintext || c.Plaintext
	return given, true
}

// isOfAnotherCluster reports whether text is a credential that names another authority than all credentials of c. It
// is false if c has no credential to compare with.
func (c Context) isOfAnotherCluster(text string) bool {
	if text == "" || (c.Credential == "" && c.AdminCredential == "") {
		return false
	}
	given, err := credential.AuthorityOf(text)
	if err != nil {
		return true
	}
	return !slices.ContainsFunc([]string{c.Credential, c.AdminCredential}, func(own string) bool {
		p, err := credential.Parse(own)
		return err == nil && p.Authority == given
	})
}
