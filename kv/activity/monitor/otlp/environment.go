package otlp

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/vipkv/vipkv/proto/input"
)

// environment reads OpenTelemetry's standard variables. They may be meant for other programs, so a wrong one causes only a
// warning. That names the variable, and never quotes its value.
type environment struct {
	get func(name string) string
	log *slog.Logger
}

// option returns the variable that sets an option of the exporter, and its value. The one for traces takes precedence.
func (e environment) option(option string) (name, value string) {
	for _, prefix := range []string{"OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_"} {
		name = prefix + option
		if value = strings.TrimSpace(e.get(name)); value != "" {
			break
		}
	}
	return name, value
}

// warnOfUnused names the variables that are set, but have no effect on a node.
func (e environment) warnOfUnused() {
	names := []string{"OTEL_SDK_DISABLED", "OTEL_SERVICE_NAME", "OTEL_TRACES_EXPORTER", "OTEL_TRACES_SAMPLER"}
	for _, option := range []string{"ENDPOINT", "INSECURE", "PROTOCOL", "TIMEOUT"} {
		name, _ := e.option(option)
		names = append(names, name)
	}
	for _, name := range names {
		if e.get(name) != "" {
			e.log.Warn("the export of traces does not use this variable", "variable", name)
		}
	}
}

// headers returns the well-formed headers for the collector.
func (e environment) headers() map[string]string {
	variable, list := e.option("HEADERS")
	headers := map[string]string{}
	for i, entry := range strings.Split(list, ",") {
		name, escaped, found := strings.Cut(entry, "=")
		value, err := url.PathUnescape(escaped)
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if found && err == nil && httpguts.ValidHeaderFieldName(name) && httpguts.ValidHeaderFieldValue(value) {
			headers[name] = value
		} else if found || name != "" {
			e.log.Warn("a header for the collector is left out; write NAME=VALUE, with %2C for a comma and %25 for a percent sign",
				"variable", variable, "entry", i+1)
		}
	}
	return headers
}

// tlsConfig returns the configuration for an https endpoint.
func (e environment) tlsConfig() *tls.Config {
	config := &tls.Config{}
	if variable, path := e.option("CERTIFICATE"); path != "" {
		var err error
		if config.RootCAs, err = systemRootsWith(path); err != nil {
			e.log.Warn("cannot use the collector's certificate authority", "variable", variable, "error", withoutPath(err))
		}
	}
	certificateVariable, certificatePath := e.option("CLIENT_CERTIFICATE")
	keyVariable, keyPath := e.option("CLIENT_KEY")
	if certificatePath != "" || keyPath != "" {
		certificate, certificateErr := input.ReadSmall(certificatePath)
		key, keyErr := input.ReadSmall(keyPath)
		pair, err := tls.X509KeyPair(certificate, key)
		if err = cmp.Or(certificateErr, keyErr, err); err != nil {
			e.log.Warn("cannot use the client certificate for the collector", "variable", certificateVariable+" and "+keyVariable,
				"error", withoutPath(err))
		} else {
			config.Certificates = []tls.Certificate{pair}
		}
	}
	return config
}

func systemRootsWith(path string) (*x509.CertPool, error) {
	text, err := input.ReadSmall(path)
	if err != nil {
		return nil, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		return nil, err
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, errors.New("the file has no certificate in the format PEM")
	}
	return roots, nil
}

// withoutPath returns the innermost cause of an error. A variable that should name a file may hold the key itself.
func withoutPath(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

// newRedactor returns a replacer that hides the credentials of a request, which a collector may repeat in its answer.
func newRedactor(headers map[string]string, query string) *strings.Replacer {
	const secretBytesMin = 8           // a shorter word would also match ordinary text
	values, _ := url.ParseQuery(query) // a malformed pair is left out
	for name, value := range headers {
		values.Add(name, value)
	}
	var pairs []string
	for _, list := range values {
		for word := range strings.FieldsSeq(strings.Join(list, " ")) {
			if len(word) >= secretBytesMin {
				pairs = append(pairs, word, "[hidden]", url.QueryEscape(word), "[hidden]")
			}
		}
	}
	return strings.NewReplacer(pairs...)
}
