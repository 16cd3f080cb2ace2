package delay

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const probes = 301

// probe measures the median latencies of loopback, and of the disk of dir.
func probe(dir string) (l Latencies, err error) {
	if l.RoundTrip, err = probeRoundTrip(); err != nil {
		return l, err
	}
	l.Sync, err = probeSync(dir)
	return l, err
}

func probeRoundTrip() (time.Duration, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	near, err := net.DialTimeout("tcp", listener.Addr().String(), 10*time.Second)
	if err != nil {
		return 0, err
	}
	defer near.Close()
	far, err := listener.Accept()
	if err != nil {
		return 0, err
	}
	defer far.Close()
	b := make([]byte, 100)
	send := func(from, to net.Conn) error {
		if _, err := from.Write(b); err != nil {
			return err
		}
		_, err := io.ReadFull(to, b)
		return err
	}
	return median(func() error { return errors.Join(send(near, far), send(far, near)) })
}

// probeSync overwrites one block, so that the file system has nothing else to write.
func probeSync(dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, "probe")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	b := make([]byte, 4096)
	return median(func() error {
		_, err := f.WriteAt(b, 0)
		return errors.Join(err, unix.Fdatasync(int(f.Fd())))
	})
}

func median(op func() error) (time.Duration, error) {
	took := make([]time.Duration, probes)
	for i := range took {
		began := time.Now()
		if err := op(); err != nil {
			return 0, err
		}
		took[i] = time.Since(began)
	}
	slices.Sort(took)
	return took[probes/2], nil
}
