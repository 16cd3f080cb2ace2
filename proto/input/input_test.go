package input

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"
)

// check compares each text's result with a value, or its error with the words after "!".
func check[T any](t *testing.T, parse func(string) (T, error), cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		got, err := parse(text)
		if cause, refused := strings.CutPrefix(want, "!"); refused {
			if err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%q: have %v, %v; want an error with %q", text, got, err, cause)
			}
		} else if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: have %v, %v; want %s", text, got, err, want)
		}
	}
}

func TestText(t *testing.T) {
	check(t, func(s string) (string, error) { b, err := Text([]byte(s)); return string(b), err }, map[string]string{
		"": "", "\xef\xbb\xbfa\r\nb\r": "a\nb\r", "\xff\xfea\x00": "!UTF-16", "\xfe\xff\x00a": "!UTF-16",
		"a\x00b\x00": "!UTF-16", "\x00a\x00b": "!UTF-16", "\xff\xfe\x00\x00a\x00\x00\x00": "!UTF-32",
	})
	check(t, func(s string) (string, error) {
		r, err := NewReader(strings.NewReader(s))
		if err != nil {
			return "", err
		}
		b, err := io.ReadAll(r)
		return string(b), err
	}, map[string]string{"": "", "\xef\xbb\xbf": "", "\xef\xbb\xbfa\r\n": "a\r\n", "\xff\xfea\x00": "!UTF-16"})
}

func TestParseInt(t *testing.T) {
	check(t, ParseInt[int64], map[string]string{
		"010": "10", "-08": "-8", "0": "0", "00": "0", "-0": "0", "+7\r": "7", "0x10": "16", "0o10": "8", "1_000": "1000",
		"-9223372036854775808": "-9223372036854775808", "9223372036854775808": "!too large",
		"-9223372036854775809": "!too large", "": "!not a whole", "1.5": "!not a whole", "--1": "!not a whole",
		"1,000": "!not a whole", "0_10": "10",
	})
	check(t, ParseInt[uint64], map[string]string{
		"18446744073709551615": "18446744073709551615", "18446744073709551616": "!too large", "-1": "!negative",
	})
	check(t, ParseInt[int32], map[string]string{"-2147483648": "-2147483648", "4294967297": "!too large"})
}

func TestParseDuration(t *testing.T) {
	check(t, ParseDuration, map[string]string{
		"7d": "168h0m0s", "1.5d": "36h0m0s", "1w1d 1h": "193h0m0s", "-1d": "-24h0m0s", "500ms": "500ms", "0": "0s",
		"1d5ms": "24h0m0.005s", "30 s": "30s", "30": "!a unit", "": "!a unit", "1M": "!a unit", "1 0s": "!a unit",
		"1mo": "!a unit", "200000d": "!too long", "100000d100000d": "!too long",
	})
	for d, want := range map[time.Duration]string{time.Hour: "1h", 48 * time.Hour: "2d", 90 * time.Second: "1m30s", 0: "0s"} {
		if got := FormatDuration(d); got != want {
			t.Errorf("%v: have %s, want %s", d, got, want)
		}
	}
}

func TestParseSize(t *testing.T) {
	check(t, ParseSize, map[string]string{
		"1GiB": "1073741824", "1.5 kib": "1536", "2Mi": "2097152", "1GB": "1000000000", "010": "10", "010KiB": "10240",
		"7B": "7", "1G": "!1GiB (powers of 1024) or 1GB", "1.5": "!not a size", "1.5B": "!not a size", "-1": "!not a size",
		"8192PiB": "!too large", "1,5GB": "!not a size", "": "!not a size",
	})
}

func TestParseTime(t *testing.T) {
	const want = "1700000000000"
	check(t, func(s string) (int64, error) { at, err := ParseTime(s); return at.UnixMilli(), err }, map[string]string{
		"2023-11-14T22:13:20Z": want, "2023-11-14 23:13:20+01": want, "2023-11-14 17:13:20 -0500": want,
		"2023-11-14 22:13:20 UTC": want, "2023-11-14t22:13:20.5z": "1700000000500", "1700000000": want,
		"1700000000.25": "1700000000250", "1700000000000.9": want, "1700000000000000": want, "1700000000000000000": want,
		"2023-11-14 22:13:20": "!no time zone", "2023-11-14": "!2023-11-14T00:00:00Z", "01/02/2024": "!not a time",
		"20231114": "!not a time",
	})
	if at, err := ParseTimeIn("2023-11-14 23:13:20", time.FixedZone("", 3600)); err != nil || at.Unix() != 1700000000 {
		t.Errorf("in a zone: %v, %v", at, err)
	}
	timestamp := strconv.Itoa(1700000000000 << 18)
	check(t, ParseTimestamp, map[string]string{
		"0": "0", "1": "1", "445644800000000007": "445644800000000007", "1700000000": timestamp, want: timestamp,
		"2023-11-14T22:13:20Z": timestamp, "17000000000": "!neither", "1960-01-01T00:00:00Z": "!years", "2023-11-14": "!zone",
	})
}

func TestRelativeAndPrintedTimes(t *testing.T) {
	now := time.Unix(1700000000, 0)
	for text, want := range map[string]string{
		"-5m": "2023-11-14T22:08:20Z", " 1d 1h ago": "2023-11-13T21:13:20Z", "Now": "2023-11-14T22:13:20Z",
		"5m": "", "--5m": "", "-5m ago": "", "-5": "", "-": "", "ago": "", "": "",
	} {
		if got, ok := Relative(text, now); ok != (want != "") || (ok && FormatTime(got) != want) {
			t.Errorf("%q: have %v, %v; want %q", text, got, ok, want)
		}
	}
	for _, text := range []string{FormatTime(now), "20231114T221320Z", "2023-11-14 22:13:20.000 UTC"} {
		if got, err := ParseTime(text); err != nil || !got.Equal(now) {
			t.Errorf("%q: have %v, %v", text, got, err)
		}
	}
	earliest := time.Now().Add(-time.Hour).UnixMilli()
	ts, err := ParseTimestamp("-1h")
	if ms := int64(ts >> 18); err != nil || ms < earliest || ms > time.Now().Add(-time.Hour).UnixMilli() {
		t.Errorf("-1h: have %d, %v", ts, err)
	}
	if _, err := ParseTimeIn("-1h", time.UTC); err == nil {
		t.Error("a file's time may be relative")
	}
}

func TestFlags(t *testing.T) {
	ttl, size := time.Hour, int32(0)
	d, s := DurationFlag(&ttl), SizeFlag(&size)
	if d.String() != "1h" || s.String() != "0" {
		t.Errorf("defaults: %s, %s", d, s)
	}
	if err := errors.Join(d.Set("2d"), s.Set("4KiB")); err != nil || ttl != 48*time.Hour || size != 4096 {
		t.Errorf("%v, %d, %v", ttl, size, err)
	}
	if s.Set("2GiB") == nil || size != 4096 {
		t.Errorf("a size that does not fit gave %d", size)
	}
}

// FuzzValues checks that the parsers agree with the standard library where both accept a text, and with the formatters.
func FuzzValues(f *testing.F) {
	for _, s := range []string{"1h30m", "7d", "-010", "1.5GiB", "2023-11-14T22:13:20Z", "1700000000.5"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if want, err := strconv.ParseInt(s, 10, 64); err == nil {
			if got, err := ParseInt[int64](s); err != nil || got != want {
				t.Errorf("ParseInt: %d, %v", got, err)
			}
		}
		if d, err := ParseDuration(s); err == nil {
			if again, err := ParseDuration(FormatDuration(d)); err != nil || again != d {
				t.Errorf("ParseDuration: %v, then %v, %v", d, again, err)
			}
		}
		if n, err := ParseSize(s); err == nil {
			if again, err := ParseSize(FormatSize(n)); err != nil || again != n || n > math.MaxInt64 {
				t.Errorf("ParseSize: %d, then %d, %v", n, again, err)
			}
		}
		if want, err := time.Parse(time.RFC3339, s); err == nil {
			if got, err := ParseTime(s); err != nil || !got.Equal(want) {
				t.Errorf("ParseTime: %v, %v", got, err)
			}
		}
		if n, err := ParseTimestamp(s); err == nil && n >= 1e17 && n < 1e18 {
			if again, err := ParseTimestamp(fmt.Sprint(n)); err != nil || again != n {
				t.Errorf("ParseTimestamp: %d, then %d, %v", n, again, err)
			}
		}
	})
}
