package limits

import "errors"

// Probe checks whether this machine supports everything that a Group needs.
func Probe() error {
	g, err := New("probe")
	if err != nil {
		return err
	}
	// 7:0 is the first loop device.
	return errors.Join(g.LimitCPU(0.5), g.LimitMemory(64<<20),
		g.LimitWrites("7:0", 100), g.LimitWrites("7:0", 0), g.Close())
}
