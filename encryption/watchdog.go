package encryption

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (k *Keyring) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the keyring", Lock: &k.mu},
	}
}
