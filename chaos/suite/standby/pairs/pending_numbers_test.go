package pairs_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// openBarred returns a patient client that reaches the barred endpoints only after a call of lift.
func openBarred(t *testing.T, o client.Options, credential string, barred []string) (c *client.Client, lift func()) {
	lifted, lift := context.WithCancel(t.Context())
	dial := o.Dial
	o.Credential, o.Timeout, o.Endpoints = credential, 3*time.Minute, append(o.Endpoints, barred...)
	o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if slices.Contains(barred, addr) && lifted.Err() == nil {
			return nil, errors.New("barred")
		}
		return dial(ctx, addr)
	}
	c = sure(client.Open(t.Context(), o))(t)
	t.Cleanup(func() { must(t, c.Close()) })
	return c, lift
}

func sendFirst(t *testing.T, c *client.Client) client.Sent {
	sure(c.Append(t.Context(), "room", []client.Record{{}}, client.AppendOptions{}))(t)
	sure(c.SetMembers(t.Context(), "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}}))(t)
	return sure(c.Send(t.Context(), "room", "ada", client.Record{Body: []byte("text")}, client.SendOptions{}))(t)
}

// beginCallsOn begins each call that names a message by its number. The result waits for their refusals.
func beginCallsOn(t *testing.T, c *client.Client, m client.Sent) (expectRefusals func()) {
	ctx := t.Context()
	calls := []func() error{
		func() error { return errorOf(c.Redact(ctx, "room", m.Seq)) },
		func() error { return errorOf(c.Truncate(ctx, "room", m.Seq+1)) },
		func() error { return errorOf(c.Replace(ctx, "room", client.Record{Seq: m.Seq, Version: m.Version})) },
		func() error { return errorOf(c.Recall(ctx, "room", "ada", m.Seq)) },
		func() error {
			return errorOf(c.Annotate(ctx, "room", "ada", m.Seq, []byte("+"), client.AnnotateOptions{}))
		},
		func() error { return errorOf(c.MarkRead(ctx, "room", "ada", m.Seq, client.MarkReadOptions{})) },
		func() error {
			return errorOf(c.Append(ctx, "room", []client.Record{{}}, client.AppendOptions{ExpectLastSeq: &m.Seq}))
		},
	}
	results := make(chan error, len(calls))
	for _, call := range calls {
		go func() { results <- call() }()
	}
	time.Sleep(time.Second)
	return func() {
		for range calls {
			fails(t, <-results, branch.Lost)
		}
	}
}

// West never learns of east's lead. Some calls begin before the promotion, and others when it is over.
func TestPairRefusesPendingNumbersWhateverTheClocks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.cut()
		p.east.SetClock(1, 40*time.Second)
		p.east.restart()
		p.east.resume(false)
		c, lift := openBarred(t, p.east.ClientOptions(), p.credential, p.west.ClientOptions().Endpoints)
		lost := sendFirst(t, c)
		p.east.powerOff()
		early := beginCallsOn(t, c, lost)
		must(t, p.west.promote("bank"))
		sent := sendFirst(t, sure(p.west.Open(p.credential))(t))
		time.Sleep(time.Minute)
		late := beginCallsOn(t, c, lost)
		lift()
		early()
		late()
		sure(c.Redact(t.Context(), "room", sent.Seq))(t) // the refusals have told it the generation
	})
}

func TestPairLeavesAPrimaryThatIsCutOff(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		sure(p.east.admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice("bank"), MaxLagMs: new(int64(5000))}))(t)
		time.Sleep(5 * time.Second)
		p.cut()
		lost := sendFirst(t, p.bank)
		time.Sleep(6 * time.Second)
		if _, err := p.bank.Put(ctx, []byte("k"), nil, client.PutOptions{}); !rpcerr.IsStandbyBehind(err) {
			t.Fatalf("before the promotion: %v", err)
		}
		must(t, p.west.promote("bank"))
		sendFirst(t, sure(p.west.Open(p.credential))(t))
		fails(t, errorOf(p.bank.Redact(ctx, "room", lost.Seq)), branch.Lost)
		p.put("k", "moved")
		p.west.read(p.credential, "moved")
	})
}

// West has neither the cursor nor the stream when the batch commits, so only the generation shows that the batch is lost.
func TestPairRefusesABatchThatIsProcessedAcrossAPromotion(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		p.cut()
		p.appendLog("lost")
		o := client.ConsumeOptions{Cursor: []byte("cursor"), InitialState: true}
		var appender sync.WaitGroup
		defer appender.Wait()
		found := errors.New("found")
		err := p.bank.ConsumeRecords(ctx, "log", o, func(_ *client.Tx, r []client.Record) error {
			if string(r[0].Body) == "new" {
				return found
			}
			p.east.powerOff()
			must(t, p.west.promote("bank"))
			appender.Go(func() { time.Sleep(20 * time.Second); p.appendLog("new") })
			return nil
		})
		if !errors.Is(err, found) {
			t.Errorf("the consumer has skipped the new record: %v", err)
		}
	})
}

// The calls begin after the command, while the new cluster is down.
func TestRestoredCopiesBeginOneBranch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		w := sure(bubble.New(ctx, 3, options(t)))(t)
		_, credential, err := sure(w.Admin(ctx))(t).CreateTenant(ctx, "acme")
		must(t, err)
		acme := sure(w.Open(credential))(t)
		kept := sure(acme.Append(ctx, "log", []client.Record{{}}, client.AppendOptions{}))(t)
		time.Sleep(2 * time.Second)
		w.PowerLoss(1, 2, 3)
		r := sure(w.RestoreStopped([]bubble.Dirs{sure(w.Copy(1))(t), sure(w.Copy(2))(t), sure(w.Copy(3))(t)}))(t)
		defer func() { must(t, errors.Join(r.Close(), w.Close())) }()
		c, lift := openBarred(t, w.ClientOptions(), credential, r.ClientOptions().Endpoints)
		expectRefusals := beginCallsOn(t, c, client.Sent{Seq: 2, Version: kept.Version})
		must(t, errors.Join(r.Start(1), r.Start(2)))
		time.Sleep(3 * time.Second) // until the certificates have the new addresses
		fresh := sure(r.Open(credential))(t)
		sent := sendFirst(t, fresh)
		lift()
		expectRefusals()
		fails(t, errorOf(fresh.InEpoch("log", kept.Epoch).Redact(ctx, "log", 1)), "not the stream's epoch")
		sure(fresh.Redact(ctx, "room", sent.Seq))(t)
		must(t, r.Start(3))
		time.Sleep(10 * time.Second)
		sure(fresh.InEpoch("room", sent.Epoch).Redact(ctx, "room", sent.Seq))(t)
	})
}
