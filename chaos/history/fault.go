package history

import "fmt"

// Fault is one injection of a fault, with times from the same clock as those of the operations. Reports draw it as a
// band on the time axis.
type Fault struct {
	Name   string   `json:"fault"`           // a name from package nemesis
	Target string   `json:"target"`          // the target in words: "node 2", "node 1 to 3", "all"
	Nodes  []uint64 `json:"nodes,omitempty"` // ids of the affected nodes
	Start  int64    `json:"start_ns"`
	End    int64    `json:"end_ns"` // when the fault was undone; 0: never
	// Effective is true if the fault had a visible effect, for example if the process died or packets were dropped.
	Effective bool   `json:"bit"`
	Evidence  string `json:"evidence,omitempty"` // the observed effect, or why none was observed
}

func (f *Fault) validate() error {
	if f.Name == "" || f.End != 0 && f.End < f.Start {
		return fmt.Errorf("fault %q from %d to %d ns has no name, or ends before it starts",
			f.Name, f.Start, f.End)
	}
	return nil
}
