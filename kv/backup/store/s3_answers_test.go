package store

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

// The server answers a read with the status and the code in the object's name, and a list only if it asks for a full page.
func TestAnswersOfS3(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("max-keys") == "1000" {
			_, _ = fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
			return
		}
		status, code, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/bucket/"), "-")
		n, _ := strconv.Atoi(status)
		w.WriteHeader(max(n, http.StatusBadRequest))
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
	}))
	defer server.Close()
	s, err := Open(t.Context(), "s3://bucket", Options{Endpoint: server.URL, Region: "here", AccessKey: "a", SecretKey: "b"})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]error{"403-InvalidObjectState": ErrArchived, "403-AccessDenied": ErrDenied,
		"400-KMS.DisabledException": ErrDenied, "404-NoSuchKey": ErrMissing} {
		if _, err := s.Get(t.Context(), name); !errors.Is(err, want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := s.Has(t.Context(), "object"); err != nil {
		t.Errorf("the list has not asked for a full page: %v", err)
	}
}
