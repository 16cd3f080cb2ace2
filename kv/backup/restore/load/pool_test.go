package load

import "testing"

func TestDefaultMemoryFitsTheMachine(t *testing.T) {
	for cfg, want := range map[Config]int{
		{}:                           576 << 20,
		{DefaultBytesMax: 128 << 20}: 128 << 20,
		{DefaultBytesMax: 1}:         MemoryBytesMin,
		{DefaultBytesMax: 1, MemoryBytes: 1 << 30}: 1 << 30,
	} {
		if got := cfg.memoryBytes(6); got != want {
			t.Errorf("%+v: %d bytes, want %d", cfg, got, want)
		}
	}
}
