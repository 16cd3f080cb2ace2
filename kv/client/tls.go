package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/dial"
)

// trust decides whether a server is a node of the client's cluster.
type trust struct {
	authority string         // fingerprint of the cluster's authority; empty: roots is used
	roots     *x509.CertPool // from Options; nil: authority is used
}

// trustOf returns the rules for verifying servers under the given options. It returns nil if the client uses no TLS:
// with Options.Plaintext, or in a simulation.
func trustOf(o Options) (*trust, error) {
	if o.Plaintext || o.World.Connect != nil {
		return nil, nil
	}
	t := &trust{roots: o.Roots}
	if t.roots != nil {
		return t, nil
	}
	var err error
	t.authority, err = authorityOf(o.Credential)
	return t, err
}

// authorityOf returns the authority's fingerprint in a credential or token. For a malformed one it returns the code
// Unauthenticated, as a server would.
func authorityOf(text string) (string, error) {
	authority, err := credential.AuthorityOf(text)
	if err != nil {
		return "", status.Error(codes.Unauthenticated, err.Error())
	}
	return authority, nil
}

// checkCredential returns an error if the credential must not be sent to the servers that t trusts, because it is
// malformed or names another authority.
func (t *trust) checkCredential(text string) error {
	if t == nil || t.roots != nil {
		return nil
	}
	authority, err := authorityOf(text)
	if err == nil && authority != t.authority {
		err = status.Error(codes.Unauthenticated,
			"the credential is for another cluster, or names another certificate authority than the "+
				"credential with which the client was opened: open a separate client for it")
	}
	return err
}

// untrustedError is the reason why the client does not trust a server. Nothing was sent to the server.
type untrustedError struct {
	code codes.Code
	err  error
}

func (e *untrustedError) Error() string              { return e.err.Error() }
func (e *untrustedError) Unwrap() error              { return e.err }
func (e *untrustedError) GRPCStatus() *status.Status { return status.New(e.code, e.Error()) }

// config returns the TLS configuration for connections to host.
func (t *trust) config(host string) *tls.Config {
	return &tls.Config{
		ServerName: host, MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"},
		DynamicRecordSizingDisabled: true,
		// Each address gets its own TLS session cache. Go caches sessions by host name without the port. In a shared
		// cache, nodes on the same host would overwrite each other's sessions.
		ClientSessionCache: tls.NewLRUClientSessionCache(1),
		// The standard verification cannot select a root by its fingerprint, so trust.verify replaces it.
		// VerifyConnection is also called when a session is resumed.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			return t.verify(s.PeerCertificates, host)
		},
	}
}

// verify checks that chain[0] is a valid server certificate for host, signed by the cluster's authority (I3).
func (t *trust) verify(chain []*x509.Certificate, host string) error {
	o := x509.VerifyOptions{Roots: t.roots, DNSName: host, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	if t.roots == nil {
		root := t.findAuthority(chain)
		if root == nil {
			return &untrustedError{codes.Unauthenticated, errors.New("the server is not in the cluster " +
				"that the credential is for: check that endpoints and credential belong together")}
		}
		o.Roots = x509.NewCertPool()
		o.Roots.AddCert(root)
	}
	_, err := chain[0].Verify(o)
	if err == nil {
		return nil
	}
	var wrongHost x509.HostnameError
	if errors.As(err, &wrongHost) {
		err = fmt.Errorf("%w: start the node with --names %s", err, host)
	}
	return &untrustedError{codes.Unavailable, err}
}

// findAuthority returns the self-signed certificate of the cluster's authority in a chain, or nil. While an authority
// replaces another, the chain also has an endorsement with its key, which OpenSSL does not accept as a root.
func (t *trust) findAuthority(chain []*x509.Certificate) *x509.Certificate {
	i := slices.IndexFunc(chain, func(c *x509.Certificate) bool {
		return c.IsCA && credential.Fingerprint(c) == t.authority && c.CheckSignatureFrom(c) == nil
	})
	if i < 0 {
		return nil
	}
	return chain[i]
}

// reportingTLS wraps TLS credentials and reports after each handshake why the server is not trusted, or nil.
type reportingTLS struct {
	credentials.TransportCredentials
	onHandshake func(error)
}

// ClientHandshake implements credentials.TransportCredentials.
func (r reportingTLS) ClientHandshake(
	ctx context.Context, serverName string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := r.TransportCredentials.ClientHandshake(ctx, serverName, raw)
	err = explainTLSError(err)
	if _, untrusted := errors.AsType[*untrustedError](err); untrusted {
		r.onHandshake(err)
	} else if err == nil || !errors.Is(ctx.Err(), context.Canceled) { // a balancer without nodes accepts, and then hangs up
		r.onHandshake(nil)
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (r reportingTLS) Clone() credentials.TransportCredentials {
	return reportingTLS{r.TransportCredentials.Clone(), r.onHandshake}
}

// explainTLSError returns a more helpful error if err shows that the server does not speak TLS. Otherwise it returns
// err.
func explainTLSError(err error) error {
	var notTLS tls.RecordHeaderError
	if !errors.As(err, &notTLS) {
		return err
	}
	return &untrustedError{codes.Unavailable, errors.New("the server does not speak TLS: " +
		"it was started with --plaintext, so the client must use plaintext too, " +
		"or this is not its client port")}
}

// transport returns gRPC's credentials for connections to addr.
func (t *trust) transport(
	addr string, onHandshake func(error),
) (credentials.TransportCredentials, error) {
	if t == nil {
		return insecure.NewCredentials(), nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	return reportingTLS{credentials.NewTLS(t.config(host)), onHandshake}, nil
}

// Authority returns the certificate of the cluster's authority. Clients in other languages can use it as their root
// certificate to verify the cluster's nodes. Authority fetches it from the first endpoint that answers, and checks it
// against the fingerprint in the credential. Authority needs TLS, and a Client that was opened without Roots.
// Admin.Authority returns the fingerprints instead of the certificate.
func (c *Client) Authority(ctx context.Context) (*x509.Certificate, error) {
	t := c.pool.trust
	if t == nil || t.roots != nil {
		return nil, errors.New("cannot fetch the authority with plaintext or custom root certificates")
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	for timeout := c.opts.AttemptTimeout; ; timeout = min(2*timeout, c.opts.Timeout) {
		var errs []error
		for _, addr := range c.opts.Endpoints {
			root, err := t.fetchAuthority(ctx, addr, timeout, c.pool.connect)
			if err == nil {
				return root, nil
			}
			errs = append(errs, fmt.Errorf("%s: %w", addr, err))
		}
		if c.opts.World.Wait.Sleep(ctx, backoffMax) != nil {
			return nil, status.Error(codes.Unavailable, errors.Join(errs...).Error())
		}
	}
}

// fetchAuthority makes a TLS handshake with a server, within the timeout, and returns the authority's certificate from
// the server's chain.
func (t *trust) fetchAuthority(
	ctx context.Context, addr string, timeout time.Duration, connect dial.Func,
) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	raw, err := connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, t.config(host))
	defer conn.Close()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, explainTLSError(err)
	}
	return t.findAuthority(conn.ConnectionState().PeerCertificates), nil
}
