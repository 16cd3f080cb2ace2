package httpapi

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	anyOrigin = "*"

	corsMethods        = "GET, HEAD, POST, PUT, PATCH, DELETE"
	corsRequestHeaders = "Authorization, Cache-Control, Content-Type, Last-Event-ID, Traceparent, Tracestate, " +
		idempotencyKey + ", " + ifMatch + ", " + ifNoneMatch
	corsMaxAgeSeconds = "7200" // Chromium's limit
)

// originPattern allows any scheme, because the web views of apps have their own, such as capacitor://localhost.
var originPattern = regexp.MustCompile(`^([a-z][a-z0-9+.-]*)://([a-z0-9_.-]+|\[[0-9a-f:]+\])(?::([1-9][0-9]*))?/?$`)

// Origins are the origins whose pages may call the API (CORS), spelled as browsers send them.
type Origins []string

// ParseOrigins checks and normalises origins such as https://app.example.com. "*" stands for all.
func ParseOrigins(texts []string) (origins Origins, err error) {
	for _, text := range texts {
		origin, ok := parseOrigin(text)
		if !ok {
			return nil, fmt.Errorf("%q is neither * nor an origin: a scheme, a host in ASCII and an optional port, without a path or wildcard", text)
		}
		origins = append(origins, origin)
	}
	return origins, nil
}

func parseOrigin(text string) (origin string, ok bool) {
	parts := originPattern.FindStringSubmatch(strings.ToLower(text))
	if parts == nil {
		return anyOrigin, text == anyOrigin
	}
	scheme, host, port := parts[1], parts[2], parts[3]
	if port == "" || scheme == "http" && port == "80" || scheme == "https" && port == "443" {
		return scheme + "://" + host, true
	}
	_, err := strconv.ParseUint(port, 10, 16)
	return scheme + "://" + host + ":" + port, err == nil
}

// allow answers the preflights of browsers, which carry no credential, and lets pages of the origins read the answers
// of next. It never allows cookies: a page has only the access of the token that it sends.
func (o Origins) allow(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		origin, header := r.Header.Get("Origin"), w.Header()
		allowed := origin != "" && (slices.Contains(o, origin) || slices.Contains(o, anyOrigin))
		if len(o) > 0 {
			header.Set("Vary", "Origin")
		}
		if allowed {
			header.Set("Access-Control-Allow-Origin", origin)
			header.Set("Access-Control-Expose-Headers", "*")
		}
		switch {
		case r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "":
			next(w, r)
		case allowed:
			header.Set("Access-Control-Allow-Methods", corsMethods)
			// Tracing libraries add headers of their own. The usual ones are always listed, so that one preflight serves for all.
			asked := r.Header["Access-Control-Request-Headers"]
			header.Set("Access-Control-Allow-Headers", strings.Join(append([]string{corsRequestHeaders}, asked...), ", "))
			header.Set("Access-Control-Max-Age", corsMaxAgeSeconds)
			w.WriteHeader(http.StatusNoContent)
		default:
			x := &exchange{w: w, r: r}
			x.fail(status.Error(codes.PermissionDenied, "pages of this origin may not call the API; start the node with --cors-origin ORIGIN"))
		}
	}
}
