package dial

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
)

// proxyAnswerBytesMax bounds the header of a proxy's answer.
const proxyAnswerBytesMax = 64 << 10

// TCPOrProxy is like TCP, but follows the variables HTTPS_PROXY and NO_PROXY, as gRPC's own clients do. Loopback
// addresses are always reached directly.
func (d *Dialer) TCPOrProxy(ctx context.Context, addr string) (net.Conn, error) {
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: addr}})
	if err != nil {
		return nil, fmt.Errorf("HTTPS_PROXY: %w", err)
	}
	if proxy == nil {
		return d.TCP(ctx, addr)
	}
	conn, err := d.tunnel(ctx, proxy, addr)
	if err != nil {
		host, _, _ := net.SplitHostPort(addr)
		return nil, fmt.Errorf("reach %s through the proxy %s of HTTPS_PROXY: %w; to connect directly, add %s to NO_PROXY",
			addr, proxy.Host, err, host)
	}
	return conn, nil
}

// tunnel asks an HTTP proxy for a connection to addr. Like gRPC, it ignores the URL's scheme and assumes port 443.
func (d *Dialer) tunnel(ctx context.Context, proxy *url.URL, addr string) (net.Conn, error) {
	conn, err := d.TCP(ctx, net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "443")))
	if err != nil {
		return nil, err
	}
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Host: addr}, Header: http.Header{}}
	if user := proxy.User; user != nil {
		password, _ := user.Password()
		req.Header.Set("Proxy-Authorization",
			"Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err = req.Write(conn); err == nil {
		err = readProxyAnswer(conn)
	}
	if !stop() {
		return nil, ctx.Err()
	}
	if err != nil {
		_ = conn.Close() // err says more
		return nil, err
	}
	return conn, nil
}

// readProxyAnswer returns nil if the proxy has opened the tunnel. It reads single bytes, so that it consumes nothing
// that follows the answer's header.
func readProxyAnswer(r io.Reader) error {
	var header []byte
	for b := make([]byte, 1); !bytes.HasSuffix(header, []byte("\n\r\n")) && !bytes.HasSuffix(header, []byte("\n\n")); {
		if len(header) == proxyAnswerBytesMax {
			return errors.New("its answer is too long")
		}
		if _, err := io.ReadFull(r, b); err != nil {
			return fmt.Errorf("read its answer: %w", err)
		}
		header = append(header, b[0])
	}
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(header)), &http.Request{Method: http.MethodConnect})
	if err != nil {
		return fmt.Errorf("read its answer: %w", err)
	}
	_ = resp.Body.Close() // it reads from memory
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("it answers %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}
