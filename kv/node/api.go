package node

import (
	"crypto/tls"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/gateway/httpapi"
)

// serveAPI serves the client port's methods over HTTP in g, if the node has a port for that. The returned function stops
// the server without blocking; wait returns once it has stopped.
func (n *Node) serveAPI(g *errgroup.Group) (stop func() (wait func())) {
	if n.apiPort == nil {
		return func() func() { return func() {} }
	}
	s, l := httpapi.New(n.services, n.cfg.CORSOrigins, n.log), n.listenToClients(n.apiPort)
	if !n.cfg.Plaintext {
		config := n.certificate.tlsConfig()
		config.NextProtos = []string{"h2", "http/1.1"}
		l = tls.NewListener(l, config)
	}
	g.Go(func() error { return s.Serve(l) })
	n.apiPort.open()
	n.log.Info("node serves the HTTP API", "address", n.apiPort.Addr().String())
	return func() func() {
		stopped := make(chan struct{})
		go func() { // ends within drainTimeout
			defer close(stopped)
			s.Stop(drainTimeout)
		}()
		return func() { <-stopped }
	}
}
