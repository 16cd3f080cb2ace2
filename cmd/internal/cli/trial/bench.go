package trial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/data"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

// benchOptions are the flags of vipkv bench.
type benchOptions struct {
	callers   []int // the number of concurrent callers for each measurement
	duration  time.Duration
	valueSize int
	keys      int
	streams   int
	accounts  int
	method    string  // how increment and transfer change a number (--by): add, read or lock
	rate      float64 // operations to start per second; 0: no fixed rate, use callers instead
	failedMax float64 // percentage of the operations that may fail
}

func (o *benchOptions) validate() error {
	for _, n := range o.callers {
		if n < 1 || n > 100_000 {
			return cli.Usagef("", "--callers: %d is not in 1 to 100000", n)
		}
	}
	switch {
	case len(o.callers) == 0:
		return cli.Usagef("", "--callers is empty")
	case o.duration < 100*time.Millisecond:
		return cli.Usagef("", "--duration must be at least 100ms")
	case o.valueSize < 0 || o.valueSize > data.ValueBytesMax:
		return cli.Usagef("", "--value-size must be 0 to %d", data.ValueBytesMax)
	case o.keys < 1 || o.streams < 1:
		return cli.Usagef("", "--keys and --streams must be positive")
	case o.accounts < 2:
		return cli.Usagef("", "--accounts must be at least 2")
	case o.method != "add" && o.method != "read" && o.method != "lock":
		return cli.Usagef("", "--by must be add, read or lock")
	case o.rate < 0 || o.rate > benchRateMax:
		return cli.Usagef("", "--rate must be 0 to %d", benchRateMax)
	case !(o.failedMax >= 0 && o.failedMax <= 100):
		return cli.Usagef("", "--failed-max must be 0 to 100")
	}
	return nil
}

func newBench(a *cli.App) *cobra.Command {
	return cli.NewGroup("bench", "Measure a cluster (needs a tenant's credential)",
		newBenchOp(a, "put", "Write random keys", benchPut),
		newBenchOp(a, "get", "Read random keys, after writing them all", benchGet),
		newBenchOp(a, "append", "Append records to random streams", benchAppend),
		newBenchOp(a, "increment", "Increment one key", benchIncrement),
		newBenchOp(a, "transfer", "Move 1 between two random accounts", benchTransfer))
}

// benchSetup prepares a measurement and returns the operation to repeat.
type benchSetup func(ctx context.Context, cl *client.Client, o benchOptions) (benchOp, error)

func newBenchOp(a *cli.App, name, short string, setup benchSetup) *cobra.Command {
	var o benchOptions
	c := &cobra.Command{
		Use: name, Short: short, Args: cli.ArgsBetween(0, 0),
		Long: short + ".\n\n" +
			"Several concurrent callers repeat the operation for the given time. Each caller waits for\n" +
			"an answer before it starts its next operation. With --rate, operations start at a fixed\n" +
			"rate instead, and latency is measured from the planned start. The first tenth of the time\n" +
			"is a warm-up, which does not count towards the rate or the latencies. But if a caller still\n" +
			"waits at its end, that latency counts.\n\n" +
			"SLOWEST is the slowest caller's time per operation, divided by the median caller's.\n" +
			"REFUSED counts the operations that the cluster refused in order to slow its clients down.\n\n" +
			"With --rate, SERVED counts the operations that succeeded, SHED those that were throttled and\n" +
			"had no effect, and UNKNOWN those that may have taken effect. GOODPUT is the rate of successes\n" +
			"within the given time, while RATE includes the backlog that is served afterwards. At most\n" +
			"100,000 operations, or 1 GiB of values, are in flight. Further ones are shed without being\n" +
			"started; --json counts them as \"not_started\".\n\n" +
			"Values are random bytes. All keys and streams have the prefix \"bench/\", and are not deleted\n" +
			"afterwards. If operations fail, the exit code is 1, unless --failed-max allows them.",
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.validate(); err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			op, err := setup(c.Context(), cl, o)
			if err != nil {
				return err
			}
			runs, runErr := benchRuns(c.Context(), op, o)
			if len(runs) > 0 {
				if err := printBench(a, name, o, runs); err != nil {
					return err
				}
			}
			return cmp.Or(runErr, checkFailureRate(runs, o.failedMax))
		},
	}
	f := c.Flags()
	f.IntSliceVar(&o.callers, "callers", []int{1, 64, 256},
		"numbers of concurrent callers; each number is one measurement")
	f.DurationVar(&o.duration, "duration", 10*time.Second, "duration of one measurement")
	o.valueSize = 256
	f.Var(input.SizeFlag(&o.valueSize), "value-size", "size of a value or a record, in bytes or such as 4KiB")
	f.IntVar(&o.keys, "keys", 100_000, "number of different keys (put, get)")
	f.IntVar(&o.streams, "streams", 1000, "number of different streams (append)")
	f.IntVar(&o.accounts, "accounts", 10, "number of different accounts (transfer)")
	f.StringVar(&o.method, "by", "read",
		"how increment and transfer change a number: add (no read), read (read, then write),\n"+
			"or lock (lock, read, then write)")
	f.Float64Var(&o.rate, "rate", 0, "operations to start per second; replaces --callers")
	f.Float64Var(&o.failedMax, "failed-max", 0, "percentage of operations that may fail or be refused")
	return c
}

// benchRuns makes one measurement for each number of callers, or a single one with --rate. If a measurement fails,
// benchRuns returns the earlier results together with the error.
func benchRuns(
	ctx context.Context, op benchOp, o benchOptions,
) (runs []BenchResult, err error) {
	if o.rate > 0 {
		r, err := measureRate(ctx, op, o.rate, o.duration, benchInFlight(o.valueSize))
		if err != nil {
			return nil, err
		}
		return []BenchResult{r}, nil
	}
	for _, callers := range o.callers {
		r, err := measureCallers(ctx, op, callers, o.duration)
		if err != nil {
			return runs, fmt.Errorf("%d callers: %w", callers, err)
		}
		runs = append(runs, r)
	}
	return runs, nil
}

func printBench(a *cli.App, name string, o benchOptions, runs []BenchResult) error {
	if a.JSON {
		return a.PrintJSON(cli.Object{"op": name, "value_size": o.valueSize, "runs": runs})
	}
	ms := func(micros int64) string { return fmt.Sprintf("%.2f ms", float64(micros)/1000) }
	rows := [][]string{
		{"CALLERS", "RATE", "P50", "P99", "P99.9", "MAX", "SLOWEST", "REFUSED", "ERRORS"}}
	if o.rate > 0 {
		rows[0] = append(rows[0], "GOODPUT", "SERVED", "SHED", "UNKNOWN")
	}
	for _, r := range runs {
		callers, slowest := strconv.Itoa(r.Callers), fmt.Sprintf("%.1fx", r.Slowest)
		if r.Callers == 0 {
			callers, slowest = "-", "-"
		}
		row := []string{
			callers, fmt.Sprintf("%.0f/s", r.Rate), ms(r.P50), ms(r.P99), ms(r.P999), ms(r.Max), slowest,
			strconv.FormatInt(r.Refused, 10), strconv.FormatInt(r.Errors, 10),
		}
		if o.rate > 0 {
			row = append(row, fmt.Sprintf("%.0f/s", r.Goodput),
				strconv.FormatInt(r.Served, 10), strconv.FormatInt(r.Shed, 10), strconv.FormatInt(r.Unknown, 10))
		}
		rows = append(rows, row)
	}
	return a.Table(rows)
}

// checkFailureRate returns an error for the first measurement in which more than percentMax percent of the operations
// failed or were refused.
func checkFailureRate(runs []BenchResult, percentMax float64) error {
	for _, r := range runs {
		failed := r.Refused + r.Errors
		if percent := 100 * float64(failed) / float64(r.Begun); failed > 0 && percent > percentMax {
			return cli.Failf(cli.ExitOther, "--failed-max sets the percentage that may fail",
				"%d of %d operations (%.1f %%) failed or were refused; the first error: %s",
				failed, r.Begun, percent, r.FirstError)
		}
	}
	return nil
}

func benchKey(i int) []byte { return fmt.Appendf(nil, "bench/%09d", i) }

func benchPut(_ context.Context, cl *client.Client, o benchOptions) (benchOp, error) {
	return func(ctx context.Context) error {
		_, err := cl.Put(ctx, benchKey(rand.IntN(o.keys)), benchValue(o.valueSize), client.PutOptions{})
		return err
	}, nil
}

func benchGet(ctx context.Context, cl *client.Client, o benchOptions) (benchOp, error) {
	if err := benchLoad(ctx, cl, o); err != nil {
		return nil, fmt.Errorf("write the keys to read: %w", err)
	}
	return func(ctx context.Context) error {
		_, err := cl.Get(ctx, benchKey(rand.IntN(o.keys)))
		if errors.Is(err, client.ErrNotFound) {
			return errors.New("a key that the benchmark has written was not found")
		}
		return err
	}, nil
}

func benchAppend(_ context.Context, cl *client.Client, o benchOptions) (benchOp, error) {
	return func(ctx context.Context) error {
		stream := fmt.Sprintf("bench/%06d", rand.IntN(o.streams))
		id := strconv.FormatUint(rand.Uint64(), 36)
		record := client.Record{ClientID: id, Body: benchValue(o.valueSize)}
		_, err := cl.Append(ctx, stream, []client.Record{record}, client.AppendOptions{})
		return err
	}, nil
}
