package pairs_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/reqid"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (p *paired) appendLog(bodies ...string) (last client.Appended) {
	p.t.Helper()
	for _, body := range bodies {
		last = sure(p.bank.Append(p.t.Context(), "log", []client.Record{{ClientID: body, Body: []byte(body)}}, client.AppendOptions{}))(p.t)
	}
	return last
}

func idOfNow(n byte) client.RequestID {
	return client.RequestID(reqid.New(time.Now().UnixMilli(), [16]byte{15: n}))
}

func TestPairPromotionRefusesOnlyLostNumbers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		old := p.appendLog("a").Epoch
		survivor := client.Transaction{RequestID: idOfNow(1), Mutations: []client.Mutation{{Key: []byte("k"), Value: []byte("b")}},
			Appends: []client.Append{{Stream: "log", Records: []client.Record{{Body: []byte("b")}}, ExpectEpoch: old}}}
		sure(p.bank.Commit(ctx, survivor))(t)
		p.cut()
		p.appendLog("lost")
		next, stop := iter.Pull2(p.bank.Records(ctx, "log", client.ReadOptions{Limit: 1}))
		defer stop()
		next()
		pending := idOfNow(2)
		p.east.powerOff()
		must(t, p.west.promote("bank"))

		now := p.appendLog("new").Epoch
		if bytes.Equal(now, old) || !branch.SameStream(now, old) {
			t.Fatalf("the epoch %x has become %x", old, now)
		}
		if w := sure(p.bank.Commit(ctx, survivor))(t); !w.Duplicate || !p.appendLog("a").Duplicate {
			t.Error("a write that has survived is not recognised")
		}
		_, err, _ := next()
		fails(t, err, "between two pages")
		fails(t, errorOf(p.bank.InEpoch("log", old).Read(ctx, "log", client.ReadOptions{After: 3})), "not the stream's epoch")
		fails(t, errorOf(p.bank.InEpoch("log", old).Recall(ctx, "log", "eve", 3)), "member")
		annotate := func(seq uint64) error {
			return errorOf(p.bank.Annotate(ctx, "log", "", seq, []byte("x"), client.AnnotateOptions{RequestID: pending}))
		}
		must(t, annotate(2))
		fails(t, annotate(3), branch.Lost)
		fails(t, annotate(4), branch.Lost)
		fails(t, errorOf(p.bank.Append(ctx, "log", []client.Record{{}}, client.AppendOptions{ExpectLastSeq: new(uint64(3)), RequestID: pending})), branch.Lost)
		west := sure(p.west.Open(p.credential))(t) // the call ends with the error of its last attempt
		fails(t, errorOf(west.Commit(ctx, client.Transaction{RequestID: pending, Cursor: []byte("k"), Mutations: survivor.Mutations})), "may have been read before")
		sure(p.bank.Redact(ctx, "log", 3))(t)

		p.heal()
		p.east.powerOn()
		p.east.await("bank", "superseded")
		must(t, p.east.rejoin("bank", true))
		p.settle(p.west, p.east)
		must(t, p.east.switchHere("bank"))
		sure(p.bank.InEpoch("log", now).Append(ctx, "log", []client.Record{{}}, client.AppendOptions{}))(t)
		sure(p.bank.InEpoch("log", now).Truncate(ctx, "log", 4))(t)
	})
}

// The consumers do not run during the promotion, and the last record that they keep is truncated.
func TestPairPromotionWarnsConsumers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		consume := func(want string) {
			t.Helper()
			for _, cursor := range []string{"changes", "records"} {
				var got []string
				o := client.ConsumeOptions{Cursor: []byte(cursor), InitialState: true, Limit: 1,
					Warn: func(err error) { got = append(got, fmt.Sprint("branched:", errors.Is(err, client.ErrBranched))) }}
				take := func(r client.Record) error {
					if r.Seq != 0 {
						got = append(got, fmt.Sprintf("%d=%s", r.Seq, r.Body))
					}
					return nil
				}
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				var err error
				if cursor == "records" {
					err = p.bank.ConsumeRecords(ctx, "log", o, func(_ *client.Tx, r []client.Record) error { return take(r[0]) })
				} else {
					err = p.bank.Consume(ctx, client.Stream("log"), o, func(_ *client.Tx, c []client.Change) error { return take(c[0].Record) })
				}
				if cancel(); !errors.Is(err, context.DeadlineExceeded) || strings.Join(got, " ") != want {
					t.Fatalf("the consumer of %s has got %q and %v, want %q", cursor, got, err, want)
				}
			}
		}
		p.appendLog("a")
		consume("1=a")
		sure(p.bank.Truncate(t.Context(), "log", 2))(t)
		p.cut()
		p.appendLog("lost")
		consume("2=lost")
		p.east.powerOff()
		must(t, p.west.promote("bank"))
		p.appendLog("b", "c")
		consume("branched:true 2=b 3=c")
		consume("")
	})
}

// The SDKs of release 0.5.0 send a Redact without a request id. The id of a newer one has the lost primary's time, which may be ahead.
func TestPairPromotionDistrustsUndatedRedactions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, roots := newPaired(t, 1), x509.NewCertPool()
		roots.AddCert(sure(p.bank.Authority(t.Context()))(t))
		p.appendLog("a")
		p.cut()
		p.east.powerOff()
		must(t, p.west.promote("bank"))
		p.appendLog("new")
		o := p.west.ClientOptions()
		conn := sure(grpc.NewClient("passthrough:///"+o.Endpoints[0], grpc.WithContextDialer(o.Dial),
			grpc.WithTransportCredentials(credentials.NewClientTLSFromCert(roots, ""))))(t)
		defer conn.Close()
		var id *vipkvpb.RequestId
		redact := func(seq uint64) error {
			ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+p.credential)
			return errorOf(vipkvpb.NewStreamsClient(conn).Redact(ctx, &vipkvpb.RedactRequest{Stream: []byte("log"), Seq: seq, RequestId: id}))
		}
		must(t, redact(1))
		fails(t, redact(2), "wait a minute")
		signed := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+p.credential)
		fresh := idOfNow(1) // as from an SDK that has waited for a node, or has the lost primary's time
		fails(t, errorOf(vipkvpb.NewStreamsClient(conn).Append(signed, &vipkvpb.AppendRequest{Stream: []byte("log"),
			Records: []*vipkvpb.Record{{}}, ExpectLastSeq: new(uint64(2)), RequestId: &vipkvpb.RequestId{Id: fresh[:]}})), branch.Lost)
		ahead := reqid.New(time.Now().Add(time.Hour).UnixMilli(), [16]byte{})
		id = &vipkvpb.RequestId{Id: ahead[:]}
		must(t, redact(1))
		err := redact(2)
		if fails(t, err, "wait a minute"); strings.Contains(err.Error(), "last sequence number") {
			t.Errorf("a call that needs no right to read has learned the head: %v", err)
		}
		time.Sleep(time.Minute)
		must(t, redact(2))
		id = &vipkvpb.RequestId{Id: fresh[:]}
		fails(t, redact(2), branch.Lost)
		id = nil
		must(t, redact(2))
	})
}
