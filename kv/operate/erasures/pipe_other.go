//go:build !linux

package erasures

import "io"

func widenPipe(io.Reader) {}
