package store

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func names(t *testing.T, s Store, prefix string, enter func(string) bool) (found []string) {
	t.Helper()
	for o, err := range s.List(t.Context(), prefix, enter) {
		must(t, err)
		found = append(found, o.Name)
	}
	slices.Sort(found)
	return found
}

func TestAListEntersOnlyTheFoldersThatItIsAskedFor(t *testing.T) {
	root := t.TempDir()
	s, err := Open(t.Context(), "dir:"+root, Options{})
	must(t, err)
	for _, name := range []string{"PRUNED", "other", "runs/1/a", "runs/1/@eaDir/b", "runs/@eaDir/c", ".Trash/d"} {
		must(t, s.Put(t.Context(), name, nil))
	}
	for _, stray := range []string{".Trash", "runs/@eaDir", "runs/1/@eaDir"} {
		must(t, os.Chmod(filepath.Join(root, stray), 0))
		defer os.Chmod(filepath.Join(root, stray), 0o700)
	}
	got := slices.Concat(names(t, s, "PRU", nil), names(t, s, "keys/", nil), names(t, s, "runs/", func(name string) bool { return name == "1" }))
	if want := []string{"PRUNED", "runs/1/a"}; !slices.Equal(got, want) {
		t.Errorf("listed %v, want %v", got, want)
	}
}

func TestAListFromANameLeavesOutTheEarlierOnes(t *testing.T) {
	s, err := Open(t.Context(), "dir:"+t.TempDir(), Options{})
	must(t, err)
	all := []string{"runs/1.5", "runs/1/z", "runs/2.5", "runs/2/0", "runs/3/0"}
	for _, name := range all {
		must(t, s.Put(t.Context(), name, nil))
	}
	var got []string
	for o, err := range s.ListFrom(t.Context(), "runs/", "2", func(string) bool { return true }) {
		must(t, err)
		got = append(got, o.Name)
	}
	if slices.Sort(got); !slices.Equal(got, all[2:]) {
		t.Errorf("listed %v, want %v", got, all[2:])
	}
}

func TestTheBucketIsInTheHostWhereTheProviderRequiresIt(t *testing.T) {
	const cos = "cos.ap-guangzhou.myqcloud.com"
	for _, c := range []struct {
		addressing, host string
		want             minio.BucketLookupType
		refused          bool
	}{
		{addressing: "", host: cos, want: minio.BucketLookupDNS},
		{addressing: AddressAuto, host: "minio.example.com", want: minio.BucketLookupAuto},
		{addressing: AddressPath, host: cos, want: minio.BucketLookupPath},
		{addressing: AddressVirtual, host: "minio.example.com", want: minio.BucketLookupDNS},
		{addressing: AddressAuto, host: "backups." + cos, refused: true},
		{addressing: "dns", host: cos, refused: true},
	} {
		if got, err := bucketLookup(c.addressing, c.host, "backups"); (err != nil) != c.refused || err == nil && got != c.want {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}

func openAt(t *testing.T, server *httptest.Server, o Options) Store {
	t.Cleanup(server.Close)
	o.Endpoint, o.Region, o.AccessKey, o.SecretKey = server.URL, "us-east-1", "key", "secret"
	s, err := Open(t.Context(), "s3://backups/prod", o)
	must(t, err)
	return s
}

func TestOnlyS3CanSayThatAnObjectIsMissing(t *testing.T) {
	for body, missing := range map[string]bool{"404 page not found": false, "": false, "<html><body>gone</body></html>": false,
		"<Error><Code>NoSuchKey</Code></Error>": true, "<Error><Code>NoSuchBucket</Code></Error>": false} {
		s := openAt(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, body, http.StatusNotFound)
		})), Options{})
		if _, err := s.Get(t.Context(), "keys/a"); err == nil || errors.Is(err, ErrMissing) != missing {
			t.Errorf("%q: %v", body, err)
		}
	}
}

func TestAStalledListContinuesWhereItWas(t *testing.T) {
	const page = "<ListBucketResult><IsTruncated>%v</IsTruncated><NextContinuationToken>next</NextContinuationToken>" +
		"<Contents><Key>prod/keys/%s</Key></Contents></ListBucketResult>"
	var retries atomic.Int64
	s := openAt(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case query.Get("continuation-token") != "":
			fmt.Fprint(w, "<ListBucketResult>")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		case query.Get("start-after") == "prod/keys/a":
			fmt.Fprintf(w, page, false, "b")
		default:
			fmt.Fprintf(w, page, true, "a")
		}
	})), Options{Stall: 500 * time.Millisecond, Retry: time.Hour, OnRetry: func(error) { retries.Add(1) }})
	if got := names(t, s, "keys/", nil); !slices.Equal(got, []string{"keys/a", "keys/b"}) || retries.Load() != 1 {
		t.Errorf("listed %v, with %d notes of a retry", got, retries.Load())
	}
}

func TestAPrivateAuthorityIsTrustedOnRequest(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	file := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	if err := openAt(t, server, Options{Retry: time.Hour}).Put(t.Context(), "a", nil); err == nil || !strings.Contains(err.Error(), "--s3-ca-file") {
		t.Errorf("without the authority: %v", err)
	}
	must(t, openAt(t, server, Options{CAFile: file}).Put(t.Context(), "a", nil))
	must(t, os.WriteFile(file, []byte("no certificate"), 0o600))
	if _, err := Open(t.Context(), "s3://backups", Options{Endpoint: server.URL, AccessKey: "k", SecretKey: "s", CAFile: file}); err == nil {
		t.Error("a file without a certificate is accepted")
	}
}
