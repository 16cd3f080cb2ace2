package delay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// childEnv is set in the child process, to the directory of the images.
const childEnv = "VIPKV_BENCH_DELAY_IMAGES"

// IsChild reports whether Start has started this process. It must then call Serve, and nothing else.
func IsChild() bool { return os.Getenv(childEnv) != "" }

// Serve runs the relay and the FUSE server until its input ends. Each line of the input has the waits for a packet and for a sync,
// in nanoseconds. Serve answers it with an empty line.
func Serve() error {
	runtime.GOMAXPROCS(runtime.NumCPU() + 1) // the relay never gives up its processor
	var packetWait, syncWait atomic.Int64
	if err := mountImages(os.Getenv(childEnv), &syncWait); err != nil {
		return fmt.Errorf("mount a FUSE file system: %w", err)
	}
	tun, err := openTUN()
	if err != nil {
		return fmt.Errorf("create a TUN device: %w", err)
	}
	ended := make(chan error, 2)
	go func() { ended <- relay(tun, &packetWait) }()
	go func() {
		for {
			var packet, sync int64
			if _, err := fmt.Scanln(&packet, &sync); err != nil {
				ended <- err
				return
			}
			packetWait.Store(packet)
			syncWait.Store(sync)
			fmt.Println()
		}
	}()
	if err := <-ended; !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// mountImages shows the files of dir in mountPoint(dir).
func mountImages(dir string, syncWait *atomic.Int64) error {
	root, err := fs.NewLoopbackRoot(dir)
	if err != nil {
		return err
	}
	_, err = fs.Mount(mountPoint(dir), &slowNode{root.(*fs.LoopbackNode), syncWait},
		&fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true, DisableXAttrs: true}})
	return err
}

func mountPoint(images string) string { return images + ".slow" }

// slowNode is a file or directory whose syncs take longer.
type slowNode struct {
	*fs.LoopbackNode
	wait *atomic.Int64
}

func (n *slowNode) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &slowNode{child.(*fs.LoopbackNode), n.wait}
}

func (n *slowNode) Fsync(_ context.Context, f fs.FileHandle, _ uint32) syscall.Errno {
	file, ok := f.(*fs.LoopbackFile)
	if !ok {
		return 0 // a directory
	}
	// A loop device asks for the image's times too, which no disk would write.
	fd, _ := file.PassthroughFd()
	err := unix.Fdatasync(fd)
	// Go's timers are too coarse for a part of a millisecond.
	for left := unix.NsecToTimespec(n.wait.Load()); errors.Is(unix.Nanosleep(&left, &left), unix.EINTR); {
	}
	return fs.ToErrno(err)
}
