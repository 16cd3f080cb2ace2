package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Fault is one injection of a fault, with times on the clock of the operations. Reports draw it as a band. A run in
// which no fault had an effect proves nothing.
type Fault struct {
	Name   string   `json:"fault"`           // a name from package nemesis
	Target string   `json:"target"`          // the target in words: "node 2", "node 1 to 3", "all"
	Nodes  []uint64 `json:"nodes,omitempty"` // ids of the affected nodes
	Start  int64    `json:"start_ns"`
	End    int64    `json:"end_ns"` // when it was undone; 0: never
	// Bit (as in "the fault bit") is true if the fault had a visible effect: the process was gone, packets were
	// dropped, the disk stalled.
	Bit      bool   `json:"bit"`
	Evidence string `json:"evidence,omitempty"` // how the effect was seen, or why it was not
}

// WriteFaults writes faults as newline-delimited JSON.
func WriteFaults(w io.Writer, faults []Fault) error {
	enc := json.NewEncoder(w)
	for i := range faults {
		if err := enc.Encode(&faults[i]); err != nil {
			return fmt.Errorf("write faults: %w", err)
		}
	}
	return nil
}

// ReadFaults reads faults that WriteFaults wrote. Unknown fields are errors, and so is a fault that ends before it
// starts.
func ReadFaults(r io.Reader) ([]Fault, error) {
	dec := json.NewDecoder(r)
	dec.DisallowUnknownFields()
	var faults []Fault
	for {
		var f Fault
		err := dec.Decode(&f)
		if errors.Is(err, io.EOF) {
			return faults, nil
		}
		if err == nil && (f.Name == "" || f.End != 0 && f.End < f.Start) {
			err = fmt.Errorf("%q from %d to %d has no name, or ends before it starts",
				f.Name, f.Start, f.End)
		}
		if err != nil {
			return nil, fmt.Errorf("read faults: fault %d: %w", len(faults)+1, err)
		}
		faults = append(faults, f)
	}
}
