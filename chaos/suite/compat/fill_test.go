package compat_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// filler writes a tenant's data, and records each acknowledged write.
type filler struct {
	*tenant
	t *testing.T
	c *client.Client
}

// fill writes every kind of data once. The keys and streams that do not contain round are written again in each round.
// The tenant's ranges are split at "m".
func (f filler) fill(round string) {
	f.fillKeys(round)
	f.fillTransactions(round)
	f.fillStreams(round)
}

func (f filler) fillKeys(round string) {
	for i := range 12 {
		f.put(fmt.Sprintf("%c/%s", 'a'+2*i, round), fmt.Appendf(nil, "value %d of %s", i, f.Name), 0)
	}
	for i := range 3 {
		f.put("versions", fmt.Appendf(nil, "%s %d", round, i), 0)
	}
	noise := make([]byte, 600)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	f.put("noise/\x00\xff/"+round, noise, 0)
	f.put("compressed/"+round, bytes.Repeat([]byte("Grüße, 世界! "), 300), 0)
	f.put("empty/"+round, nil, 0)
	for _, ttl := range []time.Duration{20 * time.Second, time.Hour, 20 * year} {
		f.put(fmt.Sprintf("expires/%v/%s", ttl, round), []byte("until then"), ttl)
	}
	for _, key := range []string{"deleted/" + round, "a/tables"} {
		f.put(key, []byte("soon gone"), 0)
		done, err := f.c.Delete(f.t.Context(), []byte(key), client.DeleteOptions{})
		must(f.t, err)
		f.Writes = append(f.Writes, write{Key: []byte(key), Version: done.Version, Deleted: true})
	}
	sum, done, err := f.c.Add(f.t.Context(), []byte("counter"), 21, client.NumberOptions{})
	must(f.t, err)
	f.Writes = append(f.Writes, write{Key: []byte("counter"), Value: fmt.Append(nil, sum), Version: done.Version})
}

func (f filler) put(key string, value []byte, ttl time.Duration) {
	id, err := f.c.NewRequestID(f.t.Context())
	must(f.t, err)
	done, err := f.c.Put(f.t.Context(), []byte(key), value, client.PutOptions{TTL: ttl, RequestID: id})
	must(f.t, err)
	w := write{Key: []byte(key), Value: value, Version: done.Version}
	if ttl == 0 {
		w.RequestID = id[:]
	} else {
		item, err := f.c.GetAt(f.t.Context(), w.Key, w.Version)
		must(f.t, err)
		w.Expires = item.Expires
	}
	f.Writes = append(f.Writes, w)
}

// fillTransactions commits in one range, and then in several ranges together with an append.
func (f filler) fillTransactions(round string) {
	for _, keys := range [][]string{{"account/1", "account/2"}, {"account/1", "wallet/1"}} {
		var txn client.Transaction
		for _, key := range keys {
			txn.Mutations = append(txn.Mutations, client.Mutation{Key: []byte(key), Value: []byte(round + keys[1])})
		}
		if keys[1] > "m" {
			txn.Appends = []client.Append{{Stream: "ledger", Records: []client.Record{{Body: []byte(round)}}}}
		}
		done, err := f.c.Commit(f.t.Context(), txn)
		must(f.t, err)
		for _, m := range txn.Mutations {
			f.Writes = append(f.Writes, write{Key: m.Key, Value: m.Value, Version: done.Version})
		}
		for i, a := range txn.Appends {
			done.Appended[i].Version = done.Version
			f.appended(a.Stream, a.Records, done.Appended[i])
		}
	}
}

func (f filler) fillStreams(round string) {
	chat := f.append("chat", round, 10)
	f.edit(chat)
	f.truncate(chat, 3)
	f.truncate(f.append("emptied/"+round, round, 2), 2)
	f.retain(f.append("kept/\x00/"+round, round, 2))
}

// edit replaces the last record but one, and redacts the record before that.
func (f filler) edit(s *stream) {
	edited, redacted := &s.Records[len(s.Records)-2], &s.Records[len(s.Records)-3]
	var err error
	edited.Body, edited.State = []byte("edited"), "replaced"
	edited.Version, err = f.c.Replace(f.t.Context(), s.Name,
		client.Record{Seq: edited.Seq, Body: edited.Body, Version: edited.Version})
	must(f.t, err)
	redacted.Body, redacted.State = nil, "redacted"
	redacted.Version, err = f.c.Redact(f.t.Context(), s.Name, redacted.Seq)
	must(f.t, err)
}

func (f filler) retain(s *stream) {
	s.Keep = 20 * year
	must(f.t, f.c.Retain(f.t.Context(), s.Name, s.Keep))
}

// append appends n records with client ids.
func (f filler) append(name, round string, n int) *stream {
	records := make([]client.Record, n)
	for i := range records {
		records[i] = client.Record{ClientID: fmt.Sprint(round, i), Body: fmt.Appendf(nil, "%s says %d", f.Name, i)}
	}
	done, err := f.c.Append(f.t.Context(), name, records, client.AppendOptions{})
	must(f.t, err)
	return f.appended(name, records, done)
}

func (f filler) appended(name string, records []client.Record, done client.Appended) *stream {
	var s *stream
	for _, known := range f.Streams {
		if known.Name == name {
			s = known
		}
	}
	if s == nil {
		s = &stream{Name: name, Epoch: done.Epoch, Floor: done.FirstSeq, Last: done.FirstSeq - 1}
		f.Streams = append(f.Streams, s)
	}
	for _, r := range records {
		s.Last++
		s.Records = append(s.Records,
			record{Seq: s.Last, ClientID: r.ClientID, Body: r.Body, Version: done.Version, State: "appended"})
	}
	return s
}

// truncate removes the n oldest records.
func (f filler) truncate(s *stream, n uint64) {
	s.Floor, s.Records = s.Floor+n, s.Records[n:]
	_, err := f.c.Truncate(f.t.Context(), s.Name, s.Floor)
	must(f.t, err)
}

// addReader makes tenant.Reader and tenant.Signer.
func (f filler) addReader(admin *client.Admin) {
	read := []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte("counter")}}
	must(f.t, admin.SetRole(f.t.Context(), f.Name, &vipkvpb.Role{Name: "reader", Allow: read}))
	made, err := admin.CreateLimitedCredential(f.t.Context(), client.Owner{Tenant: f.Name}, "reader",
		client.CredentialLimits{Role: "reader", ValidFor: year})
	must(f.t, err)
	f.Reader = made.Credential

	public, private, err := ed25519.GenerateKey(nil)
	must(f.t, err)
	der, err := x509.MarshalPKIXPublicKey(public)
	must(f.t, err)
	added, err := admin.AddTokenKey(f.t.Context(), f.Name, der, "sample")
	must(f.t, err)
	f.Signer, err = token.Signer{KeyID: added.Key.Id, Authority: added.Authority, Key: private}.Marshal()
	must(f.t, err)
}
