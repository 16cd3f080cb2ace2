package start

import (
	"cmp"
	"strconv"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// envCPURequest has a pod's CPU request. The weight of a control group does not tell it, because container runtimes convert
// the request in different ways. It is no flag, so that the same manifest can start an older image.
const envCPURequest = "VIPKV_CPU_REQUEST_MILLIS"

// requestedCPUs converts the value of envCPURequest to node.Config.RequestedCPUs.
func requestedCPUs(text string) (float64, error) {
	millis, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 32)
	if err != nil {
		return 0, cli.Usagef("give thousandths of a CPU, such as 1500", "%s is %q", envCPURequest, text)
	}
	return float64(millis) / 1000, nil
}
