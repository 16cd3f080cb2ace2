package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	// renewBeforeExpiry is the remaining lifetime at which a certificate is renewed.
	renewBeforeExpiry = authority.ServerLifetime / 3
	// A new certificate for the same names replaces the current one only if it expires at least renewalGainMin later.
	renewalGainMin = 24 * time.Hour
	// certificateCheckEvery is the time between two checks of the certificate's expiry and names.
	certificateCheckEvery = time.Minute
	// signersCheckEvery is the time between two checks of the authority. After a restore, clients wait for that.
	signersCheckEvery = 5 * time.Second
	// certificateTimeout bounds one attempt to get a certificate; certificateRetry is the pause after a failed one.
	certificateTimeout = 10 * time.Second
	certificateRetry   = time.Second
	// certificateWait is how long a handshake waits for the node's first certificate.
	certificateWait = 5 * time.Second
)

// serverCertificate manages the certificate that the node presents to clients. The cluster's authority signs it, and
// run renews it.
type serverCertificate struct {
	// Immutable after openCertificate.
	engine engine.Engine
	system *encryption.Domain // seals the private key in the store
	// names returns the sorted names that the certificate should cover. On an error it still returns those it found.
	names func() ([]string, error)
	sign  func(ctx context.Context, publicKey []byte, names []string) (chain [][]byte, err error)
	// signers returns the certificates that follow the node's own in the chain. They change when the authority is
	// replaced and when the old authority is retired.
	signers func(ctx context.Context) ([][]byte, error)
	now     func() time.Time // the cluster's calendar
	log     *slog.Logger
	ready   chan struct{} // closed when mu.current is first set

	renewing    chan struct{} // capacity 1; its holder owns signedCount
	signedCount int           // certificates obtained since the process started

	mu struct {
		sync.Mutex
		current *tls.Certificate // nil until the node has loaded or obtained a valid certificate
	}
}

// openCertificate reads the node's certificate and prepares its renewal.
func (n *Node) openCertificate() error {
	addresses := []string{n.cfg.Listen, n.clientListener.Addr().String(), n.self().ClientAddress}
	if n.apiPort != nil {
		addresses = append(addresses, n.cfg.ListenAPI, n.apiPort.Addr().String())
	}
	n.certificate = &serverCertificate{engine: n.engine, system: n.system,
		sign: n.member.ServerCertificate, signers: n.authority.signers,
		now: n.calendar, log: n.log,
		names: func() ([]string, error) { return serverNames(addresses, n.cfg.Names) }}
	n.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_client_certificate_end_seconds",
		Help: "Expiry of the certificate for clients, in seconds since 1970, or 0 if there is none.",
	}, n.certificate.expirySeconds))
	return n.certificate.open()
}

// certificateRecord names the local record that holds the certificate and its sealed private key.
const certificateRecord = "server-certificate"

func serverCertificateMeta() encryption.Meta {
	return encryption.Meta{Key: []byte("server-certificate")}
}

// open reads the certificate from the store, so that a restarted node can serve at once.
func (c *serverCertificate) open() error {
	c.ready, c.renewing = make(chan struct{}), make(chan struct{}, 1)
	v, err := c.engine.Get(keys.Store(certificateRecord))
	if errors.Is(err, storage.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the node's certificate: %w", err)
	}
	rec := &internalpb.ServerCertificateRecord{}
	if err := gproto.Unmarshal(v, rec); err != nil {
		return fmt.Errorf("decode the node's certificate: %w", err)
	}
	key, err := c.system.Open(nil, serverCertificateMeta(), rec.Key)
	var integrityErr *encryption.IntegrityError
	if errors.As(err, &integrityErr) && integrityErr.UnknownDEK {
		return nil // sealed with a replaced root key: run gets a new certificate
	}
	if err != nil {
		return fmt.Errorf("open the private key of the node's certificate: %w", err)
	}
	cert, err := tlsCertificate(rec.Chain, key)
	if err != nil {
		return err
	}
	if c.now().Before(cert.Leaf.NotAfter) {
		c.setCurrent(cert)
	}
	return nil
}

func tlsCertificate(chain [][]byte, key []byte) (*tls.Certificate, error) {
	if len(chain) < 2 {
		return nil, errors.New("the node's certificate chain lacks the authority's certificate")
	}
	private, err := authority.ParseKey(key)
	if err != nil {
		return nil, fmt.Errorf("read the private key of the node's certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return nil, fmt.Errorf("read the node's certificate: %w", err)
	}
	if !private.PublicKey.Equal(leaf.PublicKey) {
		return nil, errors.New("the node's certificate is for another private key")
	}
	return &tls.Certificate{Certificate: slices.Concat(chain[:1], handshakeOrder(chain[1:])), PrivateKey: private, Leaf: leaf}, nil
}

// handshakeOrder moves the authority's own certificate, which is the first of signers, behind the others. OpenSSL follows
// the first certificate with the signer's key. During a replacement that must be the endorsement, or a client that trusts
// only the old authority fails.
func handshakeOrder(signers [][]byte) [][]byte { return slices.Concat(signers[1:], signers[:1]) }

func (c *serverCertificate) setCurrent(cert *tls.Certificate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.current == nil {
		close(c.ready)
	}
	c.mu.current = cert
}

func (c *serverCertificate) current() *tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.current
}

// expirySeconds returns the certificate's expiry in seconds since 1970, or 0 if there is none.
func (c *serverCertificate) expirySeconds() float64 {
	if cert := c.current(); cert != nil {
		return float64(cert.Leaf.NotAfter.Unix())
	}
	return 0
}

// run keeps the certificate valid for the node's current names until ctx ends.
func (c *serverCertificate) run(ctx context.Context) error {
	for pause := time.Duration(0); c.sleep(ctx, pause) == nil; {
		pause = certificateCheckEvery
		if err := c.renew(ctx); err != nil && ctx.Err() == nil {
			pause = certificateRetry
			c.log.Warn("cannot get a new certificate for clients", "error", err,
				"has_certificate", c.current() != nil)
		}
	}
	return nil
}

// sleep waits for the given time, or until the authority has changed.
func (c *serverCertificate) sleep(ctx context.Context, pause time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	for (wait.Real{}).Sleep(limited, signersCheckEvery) == nil {
		if cert := c.current(); cert != nil && c.signersChanged(limited, cert) {
			break
		}
	}
	return ctx.Err()
}

// renew obtains a certificate if the node has none. It also replaces a certificate that expires soon, covers the wrong
// names, or comes from a replaced authority.
func (c *serverCertificate) renew(ctx context.Context) error {
	c.renewing <- struct{}{} // the holder is done within certificateTimeout
	defer func() { <-c.renewing }()
	names, err := c.names()
	if err != nil {
		c.log.Warn("the certificate for clients may lack names; --names adds them", "error", err)
	}
	ctx, cancel := context.WithTimeout(ctx, certificateTimeout)
	defer cancel()
	old := c.current()
	sameNamesAndSigners := old != nil && slices.Equal(namesIn(old.Leaf), names) &&
		!c.signersChanged(ctx, old)
	// Just after a start, this node's time may be wrong, so the node cannot know whether its certificate expires soon.
	// The first two calls of renew therefore always request a new certificate and compare the two expiry dates. One
	// request is not enough: a certificate is dated by the timestamp oracle, and at the first request the oracle may
	// not know the other nodes' clocks yet.
	if sameNamesAndSigners && c.signedCount >= 2 {
		// Either the cluster's time or the machine's clock may be wrong, so renew if either says that renewal is due.
		due := old.Leaf.NotAfter.Add(-renewBeforeExpiry)
		if c.now().Before(due) && time.Now().Before(due) {
			return nil
		}
	}
	key, err := authority.NewKey()
	if err != nil {
		return err
	}
	private, err := authority.ParseKey(key)
	if err != nil {
		return err
	}
	public, err := authority.PublicKey(private)
	if err != nil {
		return fmt.Errorf("encode the public key of the node's certificate: %w", err)
	}
	chain, err := c.sign(ctx, public, names)
	if err != nil {
		return fmt.Errorf("ask for a server certificate: %w", err)
	}
	c.signedCount++
	cert, err := tlsCertificate(chain, key)
	if err != nil {
		return err
	}
	if sameNamesAndSigners && cert.Leaf.NotAfter.Sub(old.Leaf.NotAfter) < renewalGainMin {
		return nil // the new certificate lasts hardly longer, so keep the old one
	}
	if err := c.save(chain, key); err != nil {
		return err
	}
	c.setCurrent(cert)
	c.log.Info("new certificate for clients", "names", names, "ends", cert.Leaf.NotAfter)
	return nil
}

// signersChanged reports whether the authority was replaced, or the previous authority was retired, since the
// certificate was signed. It is false while the signers cannot be read.
func (c *serverCertificate) signersChanged(ctx context.Context, cert *tls.Certificate) bool {
	signers, err := c.signers(ctx)
	return err == nil && !slices.EqualFunc(cert.Certificate[1:], handshakeOrder(signers), bytes.Equal)
}

// save writes the certificate to the store. Its private key is sealed, so a copy of the directory does not reveal it.
func (c *serverCertificate) save(chain [][]byte, key []byte) error {
	sealed, err := c.system.Seal(nil, serverCertificateMeta(), key)
	if err != nil {
		return fmt.Errorf("seal the private key of the node's certificate: %w", err)
	}
	v, err := gproto.Marshal(&internalpb.ServerCertificateRecord{Chain: chain, Key: sealed})
	if err != nil {
		return fmt.Errorf("encode the node's certificate: %w", err)
	}
	return writeRecord(c.engine, certificateRecord, v)
}

// tlsConfig returns the configuration of the client port. It allows TLS 1.2, because some clients do not support TLS
// 1.3.
func (c *serverCertificate) tlsConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, DynamicRecordSizingDisabled: true,
		// Other curves would let a client cheaply force expensive work on the server.
		CurvePreferences: []tls.CurveID{tls.X25519MLKEM768, tls.X25519, tls.CurveP256},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			ctx, cancel := context.WithTimeout(hello.Context(), certificateWait)
			defer cancel()
			return c.await(ctx)
		}}
}

// await waits for the first certificate until ctx ends.
func (c *serverCertificate) await(ctx context.Context) (*tls.Certificate, error) {
	select {
	case <-c.ready:
		return c.current(), nil
	case <-ctx.Done():
		return nil, fmt.Errorf("the node has no certificate yet, because it has not reached "+
			"the node that leads the system range: %w", ctx.Err())
	}
}

// serverNames returns the host names and IP addresses by which clients reach the node, sorted. They always include the
// hosts of the given addresses, extraNames, and the machine's name. If the node listens on loopback, it adds the
// loopback names. If the node listens on all interfaces, it adds the loopback names and the interfaces' addresses. If
// it cannot find some of the names, it returns the others and an error.
func serverNames(addresses, extraNames []string) (names []string, err error) {
	all := slices.Clone(extraNames)
	allInterfaces, loopback := false, false
	for _, addr := range addresses {
		host, _, splitErr := net.SplitHostPort(addr)
		if splitErr != nil {
			err = errors.Join(err, splitErr)
			continue
		}
		all = append(all, host)
		allInterfaces = allInterfaces || host == "" || net.ParseIP(host).IsUnspecified()
		loopback = loopback || Loopback(addr)
	}
	if allInterfaces || loopback {
		all = append(all, "localhost", "127.0.0.1", "::1")
	}
	if allInterfaces {
		own, interfacesErr := net.InterfaceAddrs()
		err = errors.Join(err, interfacesErr)
		for _, a := range own {
			if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
				all = append(all, n.IP.String())
			}
		}
	}
	machine, hostnameErr := os.Hostname()
	err = errors.Join(err, hostnameErr)
	if ValidName(machine) {
		all = append(all, machine)
	}
	for _, n := range all {
		if ip := net.ParseIP(n); ip == nil && n != "" {
			names = append(names, strings.ToLower(strings.TrimSuffix(n, ".")))
		} else if ip != nil && !ip.IsUnspecified() {
			names = append(names, ip.String())
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// namesIn returns the names and addresses in a certificate, sorted.
func namesIn(cert *x509.Certificate) []string {
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	slices.Sort(names)
	return names
}

// ValidName reports whether name may appear in a server certificate. It must be an IP address, a DNS name, or a
// wildcard such as *.example.com.
func ValidName(name string) bool {
	if net.ParseIP(name) != nil {
		return true
	}
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	for label := range strings.SplitSeq(strings.TrimSuffix(strings.TrimPrefix(name, "*."), "."), ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, letters) != "" {
			return false
		}
	}
	return len(name) <= 253
}
