package cli

import "syscall"

// ChildAttributes puts a child into its own process group: Ctrl-C in the terminal then reaches only this process,
// which stops the child. The kernel also sends SIGTERM to the child when the thread that started it exits. So the child
// stops even if this process is killed.
func ChildAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}
