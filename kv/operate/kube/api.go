package kube

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

const (
	// AccountDir is where Kubernetes mounts a pod's service account.
	AccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

	requestTimeout   = 10 * time.Second
	responseBytesMax = 64 << 20
)

// API is a client of the Kubernetes API server, for one namespace.
type API struct {
	server    string // the URL, without a path
	namespace string
	token     func() ([]byte, error) // called for each request, because the kubelet replaces the token
	transport http.RoundTripper
}

// NewAPI returns a client of the server at host:port, which uses the service account that is mounted at dir.
func NewAPI(address, dir string) (*API, error) {
	namespace, err := input.ReadSmall(filepath.Join(dir, "namespace"))
	if err != nil {
		return nil, fmt.Errorf("read the pod's service account: %w", err)
	}
	authorities, err := input.ReadSmall(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("read the pod's service account: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authorities) {
		return nil, fmt.Errorf("%s holds no certificate", filepath.Join(dir, "ca.crt"))
	}
	return &API{server: "https://" + address, namespace: strings.TrimSpace(string(namespace)),
		token:     func() ([]byte, error) { return input.ReadSmall(filepath.Join(dir, "token")) },
		transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, IdleConnTimeout: time.Minute}}, nil
}

// statusError is a refusal by the API server.
type statusError struct {
	code    int
	message string
}

func (e *statusError) Error() string { return "Kubernetes answers: " + e.message }

// hasStatus reports whether err is a refusal with one of the HTTP status codes.
func hasStatus(err error, codes ...int) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && slices.Contains(codes, e.code)
}

// call sends in, unless it is nil, to a path such as secrets/NAME. It decodes the answer into out, unless that is nil.
func (a *API) call(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	group := "/api/v1"
	if strings.HasPrefix(path, "statefulsets") {
		group = "/apis/apps/v1"
	}
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, a.server+group+"/namespaces/"+a.namespace+"/"+path, &body)
	if err != nil {
		return err
	}
	token, err := a.token()
	if err != nil {
		return fmt.Errorf("read the pod's service account: %w", err)
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := a.transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("ask Kubernetes for %s: %w", path, err)
	}
	defer resp.Body.Close()
	answer := json.NewDecoder(io.LimitReader(resp.Body, responseBytesMax))
	if resp.StatusCode/100 != 2 {
		var status struct{ Message string }
		_ = answer.Decode(&status) // a proxy may answer in another form
		return &statusError{resp.StatusCode, cmp.Or(status.Message, resp.Status)}
	}
	if out == nil {
		return nil
	}
	if err := answer.Decode(out); err != nil {
		return fmt.Errorf("read the answer of Kubernetes for %s: %w", path, err)
	}
	return nil
}

// object has the fields that this package uses of a Secret, a pod, a StatefulSet or a volume claim.
type object struct {
	Metadata metadata          `json:"metadata"`
	Data     map[string][]byte `json:"data,omitempty"`
	Spec     struct {
		Replicas int `json:"replicas"`
		Selector struct {
			MatchLabels map[string]string `json:"matchLabels"`
		} `json:"selector"`
	} `json:"spec,omitzero"`
	Status struct {
		Conditions []condition `json:"conditions"`
	} `json:"status,omitzero"`
}

type metadata struct {
	Name   string            `json:"name,omitempty"`
	Labels map[string]string `json:"labels,omitempty"`
	// ResourceVersion makes a patch fail if the object has changed since it was read.
	ResourceVersion string `json:"resourceVersion,omitempty"`
	// DeletionTimestamp is set while the object is being deleted. For a pod, it is the end of the grace period.
	DeletionTimestamp time.Time `json:"deletionTimestamp,omitzero"`
}

type condition struct {
	Type   string `json:"type"`
	Status string `json:"status"`
}

func (o object) ready() bool {
	return slices.Contains(o.Status.Conditions, condition{"Ready", "True"})
}

// hasKey reports whether a Secret exists, and has more than white space under a key.
func (o *object) hasKey(key string) bool { return o != nil && len(bytes.TrimSpace(o.Data[key])) > 0 }

func (o object) deleting() bool { return !o.Metadata.DeletionTimestamp.IsZero() }

// secret returns a Secret, or nil if there is none of that name.
func (a *API) secret(ctx context.Context, name string) (*object, error) {
	var s object
	switch err := a.call(ctx, http.MethodGet, "secrets/"+name, nil, &s); {
	case hasStatus(err, http.StatusNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &s, nil
}

// setKeys sets keys of a Secret, and deletes those whose value is nil. It fails if the Secret has changed since it was
// read (I2).
func (a *API) setKeys(ctx context.Context, secret *object, data map[string][]byte) error {
	patch := object{Metadata: metadata{ResourceVersion: secret.Metadata.ResourceVersion}, Data: data}
	return a.call(ctx, http.MethodPatch, "secrets/"+secret.Metadata.Name, patch, nil)
}
