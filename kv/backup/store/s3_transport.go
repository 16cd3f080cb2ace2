package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/vipkv/vipkv/proto/backoff"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// firstContactRetry replaces Options.Retry until the server has answered.
	firstContactRetry = 5 * time.Second
	// The pause between two attempts doubles from pauseMin to pauseMax.
	pauseMin = 200 * time.Millisecond
	pauseMax = 10 * time.Second
)

var errInterrupted = errors.New("the transfer broke off")

// retrier repeats the requests to one server.
type retrier struct {
	limit    time.Duration
	onRetry  func(error)
	answered atomic.Bool // a request has succeeded
}

// retry calls request until it succeeds, fails for a reason that waiting does not mend, or has failed for too long.
func (r *retrier) retry(ctx context.Context, request func() error) error {
	var firstFailure time.Time
	for pauses := 0; ; pauses++ {
		err := request()
		if err == nil {
			r.answered.Store(true)
			return nil
		}
		limit := r.limit
		if !r.answered.Load() {
			limit = min(limit, firstContactRetry)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, new(x509.UnknownAuthorityError)):
			return fmt.Errorf("%w; give the certificate of the server's authority with --s3-ca-file", err)
		case !transient(err) || limit == 0:
			return err
		case firstFailure.IsZero():
			if firstFailure = time.Now(); r.onRetry != nil && r.answered.Load() {
				r.onRetry(err)
			}
		case time.Since(firstFailure) >= limit:
			return fmt.Errorf("%w (tried for %s)", err, time.Since(firstFailure).Round(time.Second))
		}
		if err := (wait.Real{}).Sleep(ctx, backoff.Policy{Min: pauseMin, Max: pauseMax}.Pause(pauses)); err != nil {
			return err
		}
	}
}

// transient reports whether a request may succeed if it is repeated.
func transient(err error) bool {
	if r, answered := errors.AsType[minio.ErrorResponse](err); answered {
		switch r.StatusCode {
		case http.StatusNotImplemented, http.StatusInsufficientStorage:
			return false
		case http.StatusRequestTimeout, http.StatusTooManyRequests, 499: // nginx's "client closed request"
			return true
		}
		return r.StatusCode >= 500 || r.Code == "RequestTimeout" || r.Code == "OperationAborted" || strings.HasPrefix(r.Code, "SlowDown")
	}
	_, unanswered := errors.AsType[*url.Error](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return unanswered && !untrusted || errors.Is(err, errInterrupted)
}

// transport ends requests that stall, and turns a 404 that does not come from S3 into an error. The library would take
// such an answer, as a proxy gives it when it has lost its route, for proof that an object does not exist.
type transport struct {
	base  http.RoundTripper
	stall time.Duration
}

func newTransport(endpoint *url.URL, o Options) (http.RoundTripper, error) {
	base, err := minio.DefaultTransport(endpoint.Scheme == "https")
	if err != nil {
		return nil, err
	}
	base.MaxIdleConnsPerHost = base.MaxIdleConns // a restore reads for many tenants at a time
	if config := base.TLSClientConfig; o.CAFile != "" && config != nil {
		certificates, err := input.ReadFile(o.CAFile)
		if err == nil && config.RootCAs == nil {
			config.RootCAs, err = x509.SystemCertPool()
		}
		if err == nil && !config.RootCAs.AppendCertsFromPEM(certificates) {
			err = fmt.Errorf("%s has no certificate in PEM format", o.CAFile)
		}
		if err != nil {
			return nil, fmt.Errorf("--s3-ca-file or AWS_CA_BUNDLE: %w", err)
		}
	}
	return transport{base, cmp.Or(o.Stall, time.Minute)}, nil
}

func (t transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	timer := time.AfterFunc(t.stall, func() { cancel(fmt.Errorf("nothing was transferred for %s", t.stall)) })
	progress, end := func() { timer.Reset(t.stall) }, func() {
		timer.Stop()
		cancel(nil)
	}
	if req = req.WithContext(ctx); req.Body != nil && req.Body != http.NoBody {
		req.Body = watchedBody{req.Body, progress, func() {}}
	}
	resp, err := t.base.RoundTrip(req)
	if err != nil {
		end()
		return nil, err
	}
	resp.Body = watchedBody{resp.Body, progress, end}
	if signed := req.Header.Get("Authorization") != ""; !signed || resp.StatusCode != http.StatusNotFound {
		return resp, nil // the library also sends its requests for credentials through this transport
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return nil, err
	}
	if !bytes.Contains(body, []byte("<Code>")) {
		return nil, errors.New("the answer 404 does not come from an S3 server; check the endpoint and any proxy before it")
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}

// watchedBody reports the progress and the end of a transfer.
type watchedBody struct {
	io.ReadCloser
	progress, end func()
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.progress(); err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", errInterrupted, err)
	}
	return n, err
}

func (b watchedBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}
