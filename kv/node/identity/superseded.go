package identity

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/vipkv/vipkv/encryption"
)

const supersededFile = "superseded"

// SupersededError means that a node must not serve, because another cluster was recovered from the node's cluster.
type SupersededError struct {
	Successor string // the id of the recovered cluster
	File      string // the mark
}

func (e *SupersededError) Error() string {
	return fmt.Sprintf("this node belongs to an old cluster, which a recovery has replaced by cluster %s. It keeps its data, and does not serve",
		e.Successor)
}

// Remedy says what the operator can do.
func (e *SupersededError) Remedy() string {
	return fmt.Sprintf("Stop the node, move its data and identity directories away, and let it join the recovered cluster. "+
		"To go back to the old cluster instead, stop the recovered one for good, and delete %s.", e.File)
}

// MarkSuperseded records that the node has met the successor of its cluster. Only an operator removes the mark.
func (d Dir) MarkSuperseded(successor string) error {
	return d.write(supersededFile, []byte(successor))
}

// CheckNotSuperseded returns a *SupersededError if the directory has the mark of MarkSuperseded.
func (d Dir) CheckNotSuperseded() error {
	b, err := encryption.ReadPrivate(d.file(supersededFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", d.file(supersededFile), err)
	}
	return &SupersededError{Successor: strings.TrimSpace(string(b)), File: d.file(supersededFile)}
}
