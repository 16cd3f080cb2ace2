package sandbox

import (
	"errors"
	"os"
)

const (
	// insideEnv names an environment variable. Its value is "yes" in the sandbox, and otherwise the reason why there is
	// no sandbox.
	insideEnv = "VKCHAOS_SANDBOX"
	inside    = "yes"
	// requireEnv names the environment variable that forbids skipping tests; see Required.
	requireEnv = "CHAOS_REQUIRE"
)

// Inside reports whether this program runs in a sandbox.
func Inside() bool { return os.Getenv(insideEnv) == inside }

// Missing returns the reason why there is no sandbox, or nil if there is one.
func Missing() error {
	switch why := os.Getenv(insideEnv); why {
	case inside:
		return nil
	case "":
		return errors.New("the program was not started through sandbox.Main")
	default:
		return errors.New(why)
	}
}

// Required reports whether a test must fail, instead of being skipped, if the machine lacks a capability. Setting
// CHAOS_REQUIRE=1 makes it return true.
func Required() bool {
	v := os.Getenv(requireEnv)
	return v != "" && v != "0"
}

// runOutside calls run without a sandbox, and records why there is none. Missing returns that reason.
func runOutside(run func() int, why string) int {
	if err := os.Setenv(insideEnv, "no namespaces: "+why); err != nil {
		panic(err)
	}
	return run()
}
