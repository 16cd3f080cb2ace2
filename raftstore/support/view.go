package support

import "github.com/vipkv/vipkv/proto"

// Epoch identifies one uninterrupted period in which a store supports another. 0 means no support. Epochs can be
// compared only for equality.
type Epoch uint64

// Pair is the support between this store and another one.
type Pair struct {
	// Given is the epoch in which this store supports the other.
	Given Epoch
	// Received is the epoch in which the other store supports this one, according to its newest answer.
	Received Epoch
	// Requested is true if this store sends heartbeats to the other.
	Requested bool
	// Silent becomes true when the other store has not answered this store's heartbeats for Config.Promise. It becomes
	// false again when the other store answers a heartbeat that was sent after Silent became true.
	Silent bool
}

// View is the state of a Table at one moment.
type View struct {
	// Starting is true while other stores may rely on promises of an earlier process of this store (I5).
	Starting bool
	// Pairs has an entry for each store that this store has asked for support or has received a support message from.
	Pairs map[proto.StoreID]Pair

	receivedUntil map[proto.StoreID]int64 // this store may rely on Pair.Received up to this time
}

// Holds reports whether the given store is guaranteed to still support this store in the given epoch at time now (I1).
func (v *View) Holds(store proto.StoreID, epoch Epoch, now int64) bool {
	return epoch != 0 && v.Pairs[store].Received == epoch && now < v.receivedUntil[store]
}
