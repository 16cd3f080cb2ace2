package rates

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	binaryPath = flag.String("vipkv", "", "the program of the node")
	programs   = flag.String("programs", "", "a folder with an executable LANGUAGE/SDK/run for each SDK; today's is called current")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// allowedTrips returns how many round trips a part may need, if the best release needs best. A part with the suffix "at-once"
// begins 200 calls without waiting. An SDK that keeps their order needs a few round trips before it may send many together.
func allowedTrips(part string, best int) int {
	if strings.HasSuffix(part, "at-once") {
		return best + 15
	}
	return best + best/4
}

func TestProgramsOfReleasesKeepTheirRate(t *testing.T) {
	if *programs == "" {
		t.Skip("needs the SDKs of the releases: make api-check")
	}
	endpoint, credential := startNode(t)
	languages, err := os.ReadDir(*programs)
	must(t, err)
	for _, language := range languages {
		t.Run(language.Name(), func(t *testing.T) {
			t.Parallel()
			paths, err := filepath.Glob(filepath.Join(*programs, language.Name(), "*", "run"))
			must(t, err)
			trips := map[string]map[string]int{}
			for _, path := range paths {
				sdk := filepath.Base(filepath.Dir(path))
				trips[sdk] = countTrips(t, path, endpoint, credential, language.Name()+"/"+sdk+"/")
			}
			current := trips["current"]
			if delete(trips, "current"); len(current) == 0 || len(trips) == 0 {
				t.Fatalf("there is nothing to compare among %q", paths)
			}
			for _, part := range slices.Sorted(maps.Keys(current)) {
				line := fmt.Sprintf("%-28s round trips: %3d now", part, current[part])
				slower := false
				for _, sdk := range slices.Sorted(maps.Keys(trips)) {
					line += fmt.Sprintf(", %3d with %s", trips[sdk][part], sdk)
					slower = slower || current[part] > allowedTrips(part, trips[sdk][part])
				}
				if slower {
					t.Error(line, "- too many")
				} else {
					t.Log(line)
				}
			}
		})
	}
}

func startNode(t *testing.T) (endpoint, credential string) {
	cmd := exec.CommandContext(t.Context(), *binaryPath, "demo", "--nodes", "1", "--plaintext", "--data", t.TempDir(), "--no-context", "--json")
	cmd.Cancel, cmd.WaitDelay, cmd.Stderr = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, time.Minute, os.Stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it reports the cancellation
	var ready struct {
		Endpoints  []string
		Credential string
	}
	must(t, json.NewDecoder(out).Decode(&ready))
	return ready.Endpoints[0], ready.Credential
}

// countTrips runs a program, and returns the round trips of its parts. After each part, the program prints its name and waits for a
// line of input. The first part only connects. The names of its keys and streams begin with prefix.
func countTrips(t *testing.T, path, endpoint, credential, prefix string) map[string]int {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	l, cmd, stderr := startLink(t, endpoint), exec.CommandContext(ctx, path), &bytes.Buffer{}
	cmd.Args, cmd.Stderr = append(cmd.Args, l.address, credential, prefix), stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	trips := map[string]int{}
	for lines, before := bufio.NewScanner(out), 0; lines.Scan(); {
		now := l.trips()
		if now == before {
			t.Errorf("%s: the calls of %s have not passed the link", path, lines.Text())
		}
		if before > 0 {
			trips[lines.Text()] = now - before
		}
		before = now
		_, _ = fmt.Fprintln(in) // Wait reports a program that has ended
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s: %v\n%s", path, err, stderr)
	}
	return trips
}
