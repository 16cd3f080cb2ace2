//go:build !linux

package proc

import "errors"

type cpuLimit struct{ share float64 }

func (*cpuLimit) add() (func() error, error) {
	return nil, errors.New("a limit on CPU time needs Linux")
}

func (*cpuLimit) close() error { return nil }
