//go:build linux

package isolation_test

import (
	"context"
	crand "crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/workload/offer"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// work names the operation that a group repeats.
type work int

const (
	smallPuts   work = iota
	hurriedPuts      // small puts that are given up a second after they were due
	mixedPuts        // the same without a limit on pending calls, by tenants of different sizes
	largeValues
	hotKey
	hotValue
	commits
	wideCommits
	scans
	unreadPages
	longAppends
	chatMix
	liveChat
)

const (
	manyKeys = 20_000 // of a scan or a commit
	deadline = 10 * time.Second
)

// tenants has a client for each tenant of a group.
type tenants struct {
	clients []*client.Client
	random  []byte // 1 MiB, which does not compress
}

// prepare writes the data that the work needs, and returns its operation. The connections end with the process.
// shares may change while no call is in progress.
func (a assignment) prepare(ctx context.Context, shares *[]float64) (measure.Op, error) {
	if a.Work == chatMix {
		return offer.Prepare(ctx, offer.Spec{Endpoints: a.Endpoints, Loud: a.Credentials, Clients: 1, Workload: offer.Chat, Deadline: deadline})
	}
	pool, err := client.Open(ctx, client.Options{Endpoints: a.Endpoints, Credential: a.Credentials[0]})
	if err != nil {
		return nil, err
	}
	t := tenants{random: make([]byte, 1<<20)}
	_, _ = crand.Read(t.random) // it never fails
	for _, credential := range a.Credentials {
		t.clients = append(t.clients, pool.WithCredential(credential))
	}
	switch a.Work {
	case smallPuts:
		return t.put(100_000, 256), nil
	case hurriedPuts:
		return hurried(t.put(100_000, 256)), nil
	case mixedPuts:
		return withinASecond(byShares(shares, t.put(100_000, 256))), nil
	case largeValues:
		return t.put(1000, 256<<10), nil
	case hotKey:
		return t.put(1, 1000), nil
	case hotValue:
		return t.put(1, 1<<20), nil
	case commits:
		return t.commit(1, 1), nil
	case wideCommits:
		return t.commit(50, 16), nil
	case scans:
		return t.scan, t.commit(1, 1)(ctx, measure.Call{})
	case unreadPages:
		op, err := a.scanWithoutReading(ctx, pool)
		return op, errors.Join(err, t.commit(1, 1)(ctx, measure.Call{}))
	case longAppends:
		return t.appendRecords, nil
	case liveChat:
		return openChat(ctx, t)
	}
	return nil, fmt.Errorf("unknown work %d", a.Work)
}

// hurried gives each call a second. Thousands of calls that wait in the SDK would use up the clients' CPU, and the nodes would get
// no load. So a call fails at once if more are pending than a connection takes.
func hurried(op measure.Op) measure.Op {
	const pendingMax = 1500
	var pending atomic.Int32
	timed, full := withinASecond(op), errors.New("too many calls are pending")
	return func(ctx context.Context, c measure.Call) error {
		defer pending.Add(-1)
		if pending.Add(1) > pendingMax {
			return full
		}
		return timed(ctx, c)
	}
}

// byShares makes each call for a random tenant, with the given proportions.
func byShares(shares *[]float64, op measure.Op) measure.Op {
	return func(ctx context.Context, c measure.Call) error {
		rest := rand.Float64() * sumOf(*shares)
		for c.N = 0; c.N+1 < len(*shares) && rest >= (*shares)[c.N]; c.N++ {
			rest -= (*shares)[c.N]
		}
		return op(ctx, c)
	}
}

func withinASecond(op measure.Op) measure.Op {
	return func(ctx context.Context, c measure.Call) error {
		ctx, cancel := context.WithDeadline(ctx, c.Due.Add(time.Second))
		defer cancel()
		return op(ctx, c)
	}
}

// of returns the client for a call. The tenants take turns.
func (t tenants) of(c measure.Call) *client.Client { return t.clients[c.N%len(t.clients)] }

// put writes a value to one of so many keys.
func (t tenants) put(keys, valueBytes int) measure.Op {
	return func(ctx context.Context, c measure.Call) error {
		_, err := t.of(c).Put(ctx, fmt.Append(nil, "p/", rand.N(keys)), t.random[:valueBytes], client.PutOptions{})
		return err
	}
}

// commit writes one of so many sets of manyKeys keys.
func (t tenants) commit(sets, valueBytes int) measure.Op {
	return func(ctx context.Context, c measure.Call) error {
		mutations, from := make([]client.Mutation, manyKeys), manyKeys*rand.N(sets)
		for i := range mutations {
			mutations[i] = client.Mutation{Key: fmt.Appendf(nil, "k%06d", from+i), Value: t.random[i : i+valueBytes]}
		}
		_, err := t.of(c).Commit(ctx, client.Transaction{Mutations: mutations})
		return err
	}
}

func (t tenants) scan(ctx context.Context, c measure.Call) error {
	for _, err := range t.of(c).Scan(ctx, client.ScanOptions{Limit: manyKeys}) {
		if err != nil {
			return err
		}
	}
	return nil
}

func (t tenants) appendRecords(ctx context.Context, c measure.Call) error {
	records := slices.Repeat([]client.Record{{Body: t.random[:40]}}, 1000)
	_, err := t.of(c).Append(ctx, fmt.Sprintf("%01000d", rand.N(1000)), records, client.AppendOptions{})
	return err
}

// scanWithoutReading returns an operation that asks for a page, and leaves it unread for a second.
func (a assignment) scanWithoutReading(ctx context.Context, pool *client.Client) (measure.Op, error) {
	root, err := pool.Authority(ctx)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(root)
	conn, err := grpc.NewClient(a.Endpoints[0], grpc.WithTransportCredentials(credentials.NewClientTLSFromCert(roots, "")))
	return func(ctx context.Context, _ measure.Call) error {
		ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+a.Credentials[0]))
		time.AfterFunc(time.Second, cancel)
		s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, vipkvpb.KV_Scan_FullMethodName)
		if err != nil {
			return err
		}
		return errors.Join(s.SendMsg(&vipkvpb.ScanRequest{}), s.CloseSend())
	}, err
}
