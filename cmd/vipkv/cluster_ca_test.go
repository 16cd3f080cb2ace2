package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/grpc"
	grpccredentials "google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Programs without the VIPKV client can verify a node with ca.crt: gRPC with Go's usual check and, if it is
// installed, openssl.
func TestOthersKnowTheClusterByItsCertificate(t *testing.T) {
	d := startDemo(t, t.TempDir(), "--nodes", "1", "--set", "tick-interval=20ms")
	file, err := os.ReadFile(d.ready.CA)
	if err != nil {
		t.Fatal(err)
	}
	code, printed, errs := vipkv(t, "", "-e", d.ready.Endpoints[0], "--credential", d.ready.Credential, "cluster", "ca")
	if code != cli.ExitOK || printed != string(file) {
		t.Errorf("exit %d: %s; it printed %q, the file holds %q", code, errs, printed, file)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(file) {
		t.Fatalf("no certificate in %q", file)
	}
	conn, err := grpc.NewClient(d.ready.Endpoints[0],
		grpc.WithTransportCredentials(grpccredentials.NewTLS(&tls.Config{RootCAs: roots})))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	health, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	if err != nil || health.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("health over TLS: %v, %v", health, err)
	}
	stream, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(
		metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+d.ready.Credential))
	if err != nil {
		t.Fatal(err)
	}
	list := &reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}
	if err := stream.Send(list); err != nil {
		t.Fatal(err)
	}
	if got, err := stream.Recv(); err != nil || !strings.Contains(got.String(), "vipkv.v1.KV") {
		t.Errorf("reflection over TLS: %v, %v", got, err)
	}
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Logf("without openssl: %v", err)
		return
	}
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"-verify_ip", "127.0.0.1"}, "Verify return code: 0 (ok)"},
		{[]string{"-verify_hostname", "localhost"}, "ALPN protocol: h2"},
		{[]string{"-verify_hostname", "elsewhere.example"}, "hostname mismatch"},
	} {
		cmd := exec.CommandContext(t.Context(), "openssl", append([]string{"s_client", "-connect", d.ready.Endpoints[0],
			"-CAfile", d.ready.CA, "-verify_return_error", "-alpn", "h2"}, c.args...)...)
		out, err := cmd.CombinedOutput() // standard input is empty: it ends after the handshake
		if !strings.Contains(string(out), c.want) || (err != nil) != (c.want == "hostname mismatch") {
			t.Errorf("openssl %v: %v, want %q in\n%s", c.args, err, c.want, out)
		}
	}
}
