package member

import (
	"context"
	"errors"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/placement"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// newAuthority creates the certificate authority of a new cluster, and its record.
func newAuthority() (*authority.Authority, placement.KV, error) {
	a, err := authority.New()
	if err != nil {
		return nil, placement.KV{}, err
	}
	key, err := a.Key()
	if err != nil {
		return nil, placement.KV{}, err
	}
	v, err := gproto.Marshal(&internalpb.AuthorityRecord{Certificate: a.Certificate(), Key: key})
	if err != nil {
		return nil, placement.KV{}, fmt.Errorf("encode the authority: %w", err)
	}
	return a, placement.KV{Key: []byte(placement.AuthorityKey), Value: v}, nil
}

// loadAuthority reads the cluster's certificate authority.
func (s localSystemRange) loadAuthority(ctx context.Context) (*authority.Authority, error) {
	v, err := s.get(ctx, placement.AuthorityKey)
	if err != nil {
		return nil, err
	}
	return OpenAuthority(v)
}

// OpenAuthority opens the cluster's certificate authority. record is the value of the key placement.AuthorityKey, or
// nil if the key does not exist.
func OpenAuthority(record []byte) (*authority.Authority, error) {
	if record == nil {
		return nil, errors.New("the cluster has no certificate authority")
	}
	rec := &internalpb.AuthorityRecord{}
	if err := gproto.Unmarshal(record, rec); err != nil {
		return nil, fmt.Errorf("decode the authority: %w", err)
	}
	return authority.Open(rec.Certificate, rec.Key)
}
