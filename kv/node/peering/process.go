package peering

import (
	"bytes"
	"encoding/binary"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Process identifies one run of a node on its data directory. It is sent as the protobuf message Process.
type Process struct {
	Boot       [16]byte             // random id, chosen when the process starts
	Generation uint64               // counter in the data directory; grows while a node runs
	History    string               // the directory's processes, as AddToHistory encodes them
	Info       *internalpb.NodeInfo // the node's current names and addresses, or nil
}

// DescendsFrom reports whether p continues the work of the process with the given boot id. That is true if p is that
// process. It is also true if that process ran earlier on p's data directory, and reached at least the given generation
// there. It is false if p runs on a copy of the directory that was made before that generation.
func (p Process) DescendsFrom(bootID []byte, generation uint64) bool {
	if string(p.Boot[:]) == string(bootID) {
		return true
	}
	for h := []byte(p.History); len(h) >= entryLen; h = h[entryLen:] {
		if bytes.HasPrefix(bootID, h[:bootPrefixLen]) {
			return binary.BigEndian.Uint64(h[bootPrefixLen:]) >= generation
		}
	}
	return false
}

// The history of a data directory lists the processes that have run on it and that other nodes may remember, the oldest
// first. Each entry holds the first bytes of the process's boot id, and the last generation that the process wrote.
const (
	bootPrefixLen   = 8
	generationLen   = 8 // big endian
	entryLen        = bootPrefixLen + generationLen
	historyBytesMax = 512 * entryLen
)

// AddToHistory returns a data directory's history after the start of a new process. heartbeatBootID is the boot id of
// the last process on this directory that may have sent a heartbeat. AddToHistory takes two steps:
//  1. Close the previous process's entry. If its boot id is heartbeatBootID, the entry gets its final generation,
//     prevGeneration. Otherwise the entry is dropped.
//  2. Append an entry for the new process, with bootID and generation.
//
// Other nodes remember only processes that have sent a heartbeat. The history has a size limit, so without the
// dropping, a node that crashes at every start would push the useful entries out.
func AddToHistory(
	history []byte, prevGeneration uint64, heartbeatBootID []byte, bootID [16]byte, generation uint64,
) []byte {
	history = bytes.Clone(history)
	if n := len(history); n >= entryLen {
		if bytes.HasPrefix(heartbeatBootID, history[n-entryLen:n-generationLen]) {
			binary.BigEndian.PutUint64(history[n-generationLen:], prevGeneration)
		} else { // the previous process never sent a heartbeat, so drop its entry
			history = history[:n-entryLen]
		}
	}
	history = binary.BigEndian.AppendUint64(append(history, bootID[:bootPrefixLen]...), generation)
	return history[max(0, len(history)-historyBytesMax):]
}
