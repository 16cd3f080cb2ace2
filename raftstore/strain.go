package raftstore

import internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"

// Strains lets stores tell each other that a tenant suffers from their load. The reports travel in Raft messages, which
// reach exactly the stores whose entries this store applies. Neither method may block.
type Strains interface {
	// Own returns this store's report, or nil.
	Own() *internalpb.Strain
	// Hear receives the report of another store.
	Hear(*internalpb.Strain)
}

// strainedTransport adds the store's report to each message.
type strainedTransport struct {
	Transport
	strains Strains
}

// Send implements Transport.
func (t strainedTransport) Send(m *internalpb.RaftMessage) {
	m.Strain = t.strains.Own()
	t.Transport.Send(m)
}
