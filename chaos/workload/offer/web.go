package offer

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"os"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

const poolSize = 768

// webClient is a plain HTTP client: it knows no leaders, holds no calls back, and does not retry. Like a proxy or
// a back end, it has a pool of connections to each node, for which further calls wait.
type webClient struct {
	urls   []string
	client http.Client
}

func newWebClient(urls []string, caFile string) (*webClient, error) {
	pem, err := os.ReadFile(caFile)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(pem) {
		return nil, errors.Join(fmt.Errorf("%s has no certificate", caFile), err)
	}
	return &webClient{urls: urls, client: http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, MaxConnsPerHost: poolSize, MaxIdleConnsPerHost: poolSize}}}, nil
}

// fillPools opens all connections. An answer that is not read keeps its connection from being used again.
func (w *webClient) fillPools(ctx context.Context, credential string) error {
	var g errgroup.Group
	for _, url := range w.urls {
		g.Go(func() error {
			for range poolSize {
				req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/v1/keys/missing", nil)
				if err != nil {
					return err
				}
				req.Header.Set("Authorization", "Bearer "+credential)
				res, err := w.client.Do(req)
				if err != nil {
					return err
				}
				defer res.Body.Close()
				defer func() { _, _ = io.Copy(io.Discard, res.Body) }() // a failure costs only this connection
			}
			return nil
		})
	}
	return g.Wait()
}

// append appends a record through a random node, and returns the error that the SDK would.
func (w *webClient) append(ctx context.Context, credential, stream string, body []byte) error {
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.urls[rand.N(len(w.urls))]+"/v1/streams/"+stream, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+credential)
	res, err := w.client.Do(req)
	if err != nil && connected.Load() {
		return rpcerr.Ambiguous(err.Error())
	} else if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	switch {
	case res.StatusCode == http.StatusOK:
		return err
	case res.StatusCode == http.StatusTooManyRequests:
		return rpcerr.Throttled(string(text), 0)
	case res.StatusCode >= http.StatusInternalServerError:
		return rpcerr.Ambiguous(string(text))
	}
	return fmt.Errorf("%s: %s", res.Status, text)
}
