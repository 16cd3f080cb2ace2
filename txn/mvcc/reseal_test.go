package mvcc_test

import (
	"bytes"
	"fmt"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// keyring is an mvcc.Resealer. It adds the number of rotations to the first byte of txntest.Sealer's envelopes. It
// remembers how its envelopes begin, so that a test can find them in stored bytes without the code under test.
type keyring struct {
	rotations byte
	made      map[[envelopeMarkBytes]byte]bool
}

const (
	envelopeMarkBytes = 9 // the first byte and the checksum
	envelopeFirstByte = 0xE1
)

func (k *keyring) ActiveDEK() uint32 { return uint32(k.rotations) + 1 }

func (k *keyring) SealedBy(envelope []byte) uint32 {
	if len(envelope) < envelopeMarkBytes {
		return 0
	}
	return uint32(envelope[0]-envelopeFirstByte) + 1
}

func (k *keyring) Seal(dst []byte, m storage.Meta, plaintext []byte) ([]byte, error) {
	out, err := txntest.Sealer{}.Seal(dst, m, plaintext)
	if out[len(dst)] += k.rotations; k.made == nil {
		k.made = map[[envelopeMarkBytes]byte]bool{}
	}
	k.made[[envelopeMarkBytes]byte(out[len(dst):])] = true
	return out, err
}

func (k *keyring) Open(dst []byte, m storage.Meta, envelope []byte) ([]byte, error) {
	if id := k.SealedBy(envelope); id == 0 || id > k.ActiveDEK() {
		return nil, rpcerr.Integrity("not an envelope")
	}
	return txntest.Sealer{}.Open(dst, m, append([]byte{envelopeFirstByte}, envelope[1:]...))
}

func (k *keyring) Reseal(dst []byte, m storage.Meta, envelope []byte) ([]byte, error) {
	plain, err := k.Open(nil, m, envelope)
	if err != nil {
		return nil, err
	}
	return k.Seal(dst, m, plain)
}

// keysIn returns the data key of each envelope within a stored value.
func (k *keyring) keysIn(value []byte) (ids []uint32) {
	for rest := value; len(rest) >= envelopeMarkBytes; rest = rest[1:] {
		if rest[0]-envelopeFirstByte <= k.rotations && k.made[[envelopeMarkBytes]byte(rest)] {
			ids = append(ids, k.SealedBy(rest))
		}
	}
	return ids
}

// rotate reseals all values with a new data key, and fails if an envelope of an older key is left anywhere.
func (c *cluster) rotate() (err error) {
	c.keys.rotations++
	send := func(from, last []byte) (*internalpb.ResealResponse, error) {
		resp, err := c.do(&mvcc.Request{Message: &internalpb.ResealRequest{Dek: c.keys.ActiveDEK(), From: from, Last: last}})
		return mvcc.AnswerOf[*internalpb.ResealResponse](resp), err
	}
	for from := keys.Data(keys.TenantPrefix(testTenant)); len(from) > 0; {
		step, err := send(from, nil)
		if err == nil && len(step.Last) > 0 {
			step, err = send(step.Next, step.Last)
		}
		if err != nil {
			return err
		}
		from = bytes.Clone(step.Next)
	}
	c.store.Each(func(key, value []byte) {
		for _, id := range c.keys.keysIn(value) {
			if id != c.keys.ActiveDEK() {
				err = fmt.Errorf("after the rotation, %q still has an envelope of data key %d", key, id)
			}
		}
	})
	return err
}

// rotateAndCheck is rotate as an action of a model test.
func (c *cluster) rotateAndCheck(t *rapid.T) {
	if c.keys.rotations == 20 {
		t.Skip("enough rotations")
	}
	if err := c.rotate(); err != nil {
		t.Fatal(err)
	}
}
