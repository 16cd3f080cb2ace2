package gateway

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto/pipe"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The charge of a message ends when the pipe waits for the next one. The message must not stay in memory then.
func TestIdlePipesHoldNoMessage(t *testing.T) {
	s := serve(t)
	conn := s.dial()
	padded := &vipkvpb.Calls{Calls: []*vipkvpb.Call{
		{Id: 1, Method: "/no/such", Request: make([]byte, admission.RequestBytesMax-64)}}}
	const pipes = 40
	before := heap()
	for range pipes {
		p := s.pipe(conn, "tenant1")
		if err := p.Send(padded); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Recv(); err != nil {
			t.Fatal(err)
		}
	}
	s.untilNothingIsHeld()
	if after := heap(); after > before+32<<20 {
		t.Errorf("%d idle pipes hold %d MiB, and nothing is charged", pipes, (after-before)>>20)
	}
}

// The charge of an answer ends when it is sent. The answer must not stay in memory then.
func TestIdlePipesHoldNoAnswers(t *testing.T) {
	s := serve(t)
	conn := s.dial()
	const pipes, scans = 20, 4
	before := heap()
	for range pipes {
		p := s.pipe(conn, "tenant1")
		p.send(scans, vipkvpb.KV_Scan_FullMethodName, &vipkvpb.ScanRequest{})
		for left := scans; left > 0; {
			in, err := p.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, a := range in.Answers {
				if !a.More {
					left--
				}
			}
		}
		s.untilNothingIsHeld()
	}
	if after := heap(); after > before+32<<20 {
		t.Errorf("%d idle pipes hold %d MiB, and nothing is charged", pipes, (after-before)>>20)
	}
}

// serveInBubble is serveWith for a test in virtual time.
func serveInBubble(t *testing.T, change func(*admission.Config)) (*served, *grpc.ClientConn) {
	l := bufconn.Listen(1 << 20)
	s := serveOn(t, l, func(c *admission.Config) {
		c.RequestsMax, c.DeadlineMax = 4096, time.Minute
		change(c)
	})
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() }) // may be closed already
	return s, conn
}

// The real authenticator learns of a revocation only by a lookup, and a cancellation causes none.
func TestRevokedCredentialKeepsNoPipeByCancellations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		path := t.TempDir() + "/keyfile"
		must(encryption.CreateKeyfile(path))
		keys, err := encryption.LoadKeyfile(path)
		must(err)
		kv := tenanttest.New()
		registry, err := tenant.NewRegistry(tenant.RegistryConfig{KV: kv, Service: keys, RootKey: keys.Active(),
			Pepper: keys.Pepper(), Now: time.Now,
			Fingerprint: func(context.Context) (string, error) { return "00112233445566778899aabbccddeeff", nil }})
		must(err)
		admin, err := registry.BootstrapAdmin(t.Context())
		must(err)
		_, leaked, err := registry.Create(t.Context(), "acme")
		must(err)
		auth, err := tenant.NewAuthenticator(tenant.AuthConfig{KV: kv, Pepper: keys.Pepper()})
		must(err)
		go func() { _ = auth.Run(t.Context()) }() // ends with the test
		owner, err := auth.Authenticate(t.Context(), leaked.Reveal())
		must(err)

		s, conn := serveInBubble(t, func(c *admission.Config) { c.Authenticator = auth })
		p := s.pipe(conn, leaked.Reveal())
		must(p.call(vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{}, new(vipkvpb.PutResponse)))
		must(registry.RevokeCredential(t.Context(), owner.Tenant(), leaked.KeyID(), admin.KeyID()))
		for range 60 {
			time.Sleep(time.Minute)
			if err := p.Send(&vipkvpb.Calls{Calls: []*vipkvpb.Call{{Id: 1}}}); errors.Is(err, io.EOF) {
				return
			}
		}
		p.send(1, "/no/such", &vipkvpb.PutRequest{Value: make([]byte, 1<<20)})
		for {
			in, err := p.Recv()
			if err != nil {
				return
			}
			if len(in.Answers) > 0 {
				t.Fatal("an hour after the revocation, the node reads 1 MiB at the tenant's cost, and answers")
			}
		}
	})
}

// fillShare makes unary scans that use up the share of tenant1 for requests, until ctx ends.
func (s *served) fillShare(ctx context.Context, conn *grpc.ClientConn) {
	large := &vipkvpb.ScanRequest{Start: bytes.Repeat([]byte("k"), admission.RequestBytesMax-5)}
	for range 8 {
		go func() { _, _ = vipkvpb.NewKVClient(conn).Scan(ctx, large) }() // ends with ctx
		synctest.Wait()
	}
	if held, _ := s.control.Held(); held != 32<<20 {
		s.t.Fatalf("%d bytes are charged", held)
	}
}

// The time that the node makes a message wait must not count as the client's delay.
func TestShareThatStaysFullDoesNotEndPipes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, conn := serveInBubble(t, func(*admission.Config) {})
		s.kv.read = make(chan uint32)
		p := s.pipe(conn, "tenant1")
		p.send(1, vipkvpb.KV_Scan_FullMethodName, &vipkvpb.ScanRequest{})
		synctest.Wait()
		busy, free := context.WithCancel(
			metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1"))
		defer free()
		s.fillShare(busy, conn)
		p.send(1, vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{})
		time.Sleep(25 * time.Second)
		free()
		if _, err := p.Recv(); status.Code(err) != codes.OK {
			t.Errorf("the pipe ended, with a call in progress: %v", err)
		}
	})
}

// While the share is full, the node reads nothing from a pipe. That time must count towards the timeouts of the message
// that waits for memory, and of the messages behind it.
func TestWriteOnAPipeDoesNotBeginAfterItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, conn := serveInBubble(t, func(*admission.Config) {})
		s.kv.read = make(chan uint32)
		var commits atomic.Int64
		s.kv.committing = func() { commits.Add(1) }
		piped := pipe.New(conn)
		defer func() { _ = piped.Close() }() // nothing is in progress
		kv := vipkvpb.NewKVClient(piped)
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
		if _, err := kv.Put(ctx, &vipkvpb.PutRequest{}); err != nil { // opens the pipe
			t.Fatal(err)
		}
		synctest.Wait()
		commit := func() error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, err := kv.Commit(ctx, &vipkvpb.CommitRequest{})
			return err
		}
		busy, free := context.WithCancel(ctx)
		defer free()
		s.fillShare(busy, conn)
		time.AfterFunc(15500*time.Millisecond, free)
		for range 15 {
			if err := commit(); status.Code(err) != codes.DeadlineExceeded {
				t.Fatalf("while the share is full: %v", err)
			}
		}
		if err := commit(); err != nil {
			t.Errorf("the Commit that was sent 0.5 s before the share had room: %v", err)
		}
		synctest.Wait()
		if late := commits.Load() - 1; late != 0 {
			t.Errorf("%d Commits began after their deadline", late)
		}
	})
}
