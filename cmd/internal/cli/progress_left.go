package cli

import "time"

// rateWindow is the time over which a forecast measures the rate. A repeated restore begins much faster than it goes on.
const rateWindow = 2 * time.Minute

// Forecast estimates the time that a command's work still takes.
type Forecast struct{ samples []progressSample }

type progressSample struct {
	at   time.Time
	done float64
}

// left takes the share of the work that is done, and returns the time left, or 0 if that is unknown.
func (f *Forecast) left(now time.Time, done float64) time.Duration {
	f.samples = append(f.samples, progressSample{now, done})
	for now.Sub(f.samples[0].at) > rateWindow {
		f.samples = f.samples[1:]
	}
	took, gained := now.Sub(f.samples[0].at), done-f.samples[0].done
	if took < time.Second || gained < 1e-6 {
		return 0
	}
	return time.Duration(float64(took) * (1 - done) / gained)
}

// Line returns a line of progress with a bar, a text and the time left.
func (f *Forecast) Line(done float64, text string) string {
	return ProgressBar(uint64(done*1000), 1000) + text + WorkLeftText(f.left(time.Now(), done).Milliseconds())
}
