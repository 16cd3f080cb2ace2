// Command overlay writes copies of source files, with all mutants (deliberate bugs) applied, to bin/_mutants. It prints
// the path to pass to the go command's flag -overlay. Run it in the root of the repository. Package mutants describes
// its use.
package main

import (
	"fmt"
	"os"

	"github.com/vipkv/vipkv/chaos/mutants"
)

func main() {
	overlay, err := mutants.Write(".", "bin/_mutants")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	_, _ = fmt.Fprintln(os.Stdout, overlay) // an error can no longer be reported
}
