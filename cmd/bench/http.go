package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// httpRatio is the target for the rate of gets and puts over HTTP.
const httpRatio = 2

// compareHTTP compares both forms of VIPKV's HTTP API with etcd's JSON gateway. The callers of both systems use HTTP/1.1
// with TLS and a credential, and are spread evenly over the three nodes.
func (b *bench) compareHTTP(ctx context.Context) error {
	var err error
	for _, s := range []*cluster{b.vipkv, b.baseline} {
		for _, client := range s.stores {
			err = errors.Join(err, client.Close())
		}
		s.stores = nil
	}
	if err != nil {
		return err
	}
	for _, addr := range b.baseline.clients {
		s := etcdGateway{newHTTPNode(addr, "")}
		var session struct{ Token string }
		if err := s.post(ctx, "/v3/auth/authenticate", map[string]string{"name": etcdUser, "password": etcdPassword}, &session); err != nil {
			return err
		}
		s.authorization = session.Token
		b.baseline.stores = append(b.baseline.stores, s)
	}
	var plain, methods []store
	for _, addr := range b.vipkv.apis {
		node := newHTTPNode(addr, "Bearer "+b.vipkv.credential)
		plain, methods = append(plain, plainRoutes{node}), append(methods, jsonMethods{node})
	}
	fmt.Printf("\n%-10s %-12s %12s %12s %7s\n", "cell", "routes", "VIPKV ops/s", "etcd ops/s", "ratio")
	for _, c := range b.cells {
		if c.name != "get" && c.name != "put" {
			continue
		}
		for i, stores := range [][]store{plain, methods} {
			b.vipkv.stores = stores
			r, err := b.compare(ctx, c)
			if err != nil {
				return err
			}
			ours, theirs := overall(r.VIPKV, rate), overall(r.Peer, rate)
			fmt.Printf("%-10s %-12s %12.0f %12.0f %6.2fx  target %dx %s\n", c, []string{"/v1/keys", "/vipkv.v1.KV"}[i],
				ours, theirs, ours/theirs, httpRatio, target{figure: rate, ratio: httpRatio}.verdict(ours/theirs))
			if n := (&report{Cells: []result{r}}).failed(); n > 0 {
				return fmt.Errorf("%d operations failed", n)
			}
		}
	}
	return nil
}

// httpNode sends requests to one node.
type httpNode struct {
	transport          *http.Transport
	url, authorization string
}

func newHTTPNode(addr, authorization string) httpNode {
	// The nodes are this program's own, and etcd's certificates are self-signed. With a TLS config, Go uses no HTTP/2.
	t := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, MaxIdleConnsPerHost: 1024, DisableCompression: true}
	return httpNode{t, "https://" + addr, authorization}
}

func (n httpNode) Close() error {
	n.transport.CloseIdleConnections()
	return nil
}

func (n httpNode) send(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, n.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if n.authorization != "" {
		r.Header.Set("Authorization", n.authorization)
	}
	resp, err := n.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	}
	return answer, err
}

func (n httpNode) post(ctx context.Context, path string, request, answer any) error {
	body, err := json.Marshal(request)
	if err == nil {
		body, err = n.send(ctx, http.MethodPost, path, body)
	}
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(body, answer)
}

// pair is a key and its value in the JSON of both systems.
type pair struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
}

type plainRoutes struct{ httpNode }

func (s plainRoutes) Put(ctx context.Context, key string, value []byte) error {
	_, err := s.send(ctx, http.MethodPut, "/v1/keys/"+key, value)
	return err
}

func (s plainRoutes) Get(ctx context.Context, key string) ([]byte, error) {
	return s.send(ctx, http.MethodGet, "/v1/keys/"+key, nil)
}

type jsonMethods struct{ httpNode }

func (s jsonMethods) Put(ctx context.Context, key string, value []byte) error {
	return s.post(ctx, "/vipkv.v1.KV/Put", pair{[]byte(key), value}, nil)
}

func (s jsonMethods) Get(ctx context.Context, key string) ([]byte, error) {
	var answer pair
	err := s.post(ctx, "/vipkv.v1.KV/Get", pair{Key: []byte(key)}, &answer)
	return answer.Value, err
}

type etcdGateway struct{ httpNode }

func (s etcdGateway) Put(ctx context.Context, key string, value []byte) error {
	return s.post(ctx, "/v3/kv/put", pair{[]byte(key), value}, nil)
}

func (s etcdGateway) Get(ctx context.Context, key string) ([]byte, error) {
	var answer struct{ Kvs []pair }
	if err := s.post(ctx, "/v3/kv/range", pair{Key: []byte(key)}, &answer); err != nil || len(answer.Kvs) == 0 {
		return nil, err
	}
	return answer.Kvs[0].Value, nil
}
