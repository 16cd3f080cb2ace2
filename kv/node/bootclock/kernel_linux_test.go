package bootclock

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestDaemonThatHasOnlyStartedDoesNotEndTheWait(t *testing.T) {
	const pll, unsync = unix.STA_PLL, unix.STA_UNSYNC
	for name, c := range map[string]struct {
		state     unix.Timex
		unsettled bool
	}{
		"no daemon":                  {unix.Timex{Status: unsync, Maxerror: 16_000_000, Esterror: 16_000_000}, true},
		"NTPsec has started":         {unix.Timex{Status: pll | unsync, Maxerror: 16, Esterror: 16}, true},
		"NTPsec, ten seconds later":  {unix.Timex{Status: pll | unsync, Maxerror: 5016, Esterror: 16}, true},
		"ntpd, ten seconds later":    {unix.Timex{Status: pll, Maxerror: 5016, Esterror: 16}, true},
		"ntpd has heard a server":    {unix.Timex{Status: pll | unix.STA_NANO, Maxerror: 21_340, Esterror: 412}, false},
		"ntpd with a low jitter":     {unix.Timex{Status: pll | unix.STA_NANO, Maxerror: 1730, Esterror: 16}, false},
		"chrony without rtcsync":     {unix.Timex{Status: unsync, Maxerror: 5016, Esterror: 16}, false},
		"timesyncd has set the time": {unix.Timex{Status: pll | unix.STA_NANO, Maxerror: 500}, false},
	} {
		if got := isUnsettled(c.state); got != c.unsettled {
			t.Errorf("%s: unsettled is %v", name, got)
		}
	}
}
