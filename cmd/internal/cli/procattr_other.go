//go:build unix && !linux

package cli

import "syscall"

// ChildAttributes puts a child into its own process group: Ctrl-C in the terminal then reaches only this process,
// which stops the child. On this system, a child survives when this process is killed.
func ChildAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
