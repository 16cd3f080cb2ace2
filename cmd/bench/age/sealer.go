package age

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// sealer is the mvcc.Resealer of one tenant. Each Domain seals with a subkey of its own, so it has one for each period and node.
type sealer struct {
	mvcc.Sealer // nil: a rotation only reseals
	cfg         Config
	unlock      func() (*encryption.Domain, error)
	random      *rand.Rand
	domains     map[writer]*encryption.Domain
	records     uint64
}

type writer struct{ period, node int }

func newSealer(c Config, unlock func() (*encryption.Domain, error)) *sealer {
	return &sealer{cfg: c, unlock: unlock, random: rand.New(rand.NewPCG(4, 4)), domains: map[writer]*encryption.Domain{}}
}

// ActiveDEK is above each result of SealedBy, so that all values count as stale.
func (s *sealer) ActiveDEK() uint32 { return 1 }

func (s *sealer) SealedBy([]byte) uint32 { return 0 }

func (s *sealer) Reseal(dst []byte, m encryption.Meta, envelope []byte) (_ []byte, err error) {
	stream, _ := mvcc.NameAt(m.Key)
	share := s.random.Float64() // of the year, before the value was written
	if number, isRecord := bytes.CutPrefix(m.Key, append(keys.Routing(keys.StreamPrefix(0, stream)), keys.PartRecords)); isRecord {
		length, err := s.cfg.Length(string(stream))
		if err != nil {
			return nil, err
		}
		share = (float64(binary.BigEndian.Uint64(number)-1) + share) / float64(length)
		s.records++
	}
	// Leaders move during a year, so a node also reads what the others have sealed.
	w := writer{int(share * float64(Year) / float64(s.cfg.SubkeyAge)), int(crc32.ChecksumIEEE(stream)) % len(s.cfg.Stores)}
	if s.domains[w] == nil {
		if s.domains[w], err = s.unlock(); err != nil {
			return nil, err
		}
	}
	return s.domains[w].Reseal(dst, m, envelope)
}

// subkeyOf returns the salt in an envelope's header, which identifies its subkey.
func subkeyOf(envelope []byte) string { return string(envelope[8:20]) }

// DefaultSubkeyAge finds out how long this source's nodes seal with one subkey, in whole hours and up to a year.
func DefaultSubkeyAge() (age time.Duration, _ error) {
	d, err := encryption.NewDomain(1, []encryption.DEK{{ID: 1, Key: make([]byte, encryption.KeyLength), Active: true}},
		encryption.Options{Now: func() time.Time { return time.Unix(0, 0).Add(age) }})
	if err != nil {
		return 0, err
	}
	defer d.Close()
	for seen := map[string]bool{}; age < Year; age += time.Hour {
		envelope, err := d.Seal(nil, encryption.Meta{}, nil)
		if err != nil {
			return 0, err
		}
		seen[subkeyOf(envelope)] = true
		if len(seen) > 1 {
			break
		}
	}
	return age, nil
}
