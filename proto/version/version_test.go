package version_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
)

func TestStoredNumbersStay(t *testing.T) {
	if version.First != 1 || version.Settings != 2 || version.Of(0) != version.First {
		t.Errorf("First is %d, Settings %d, a missing field %d", version.First, version.Settings, version.Of(0))
	}
}

func TestClosedGateNamesTheCommand(t *testing.T) {
	for _, source := range []version.Source{nil, version.Fixed(version.First)} {
		err := rpcerr.Encode(fmt.Errorf("wrapped: %w", source.Require(version.Settings, "changing a setting")))
		if source.Open(version.Settings) || status.Code(err) != codes.FailedPrecondition ||
			!strings.Contains(err.Error(), "vipkv upgrade finish") {
			t.Errorf("a closed gate gives %v", err)
		}
	}
	newest := version.Fixed(version.Newest)
	if err := newest.Require(version.Newest, "anything"); err != nil || !newest.Open(version.Settings) {
		t.Errorf("an open gate gives %v", err)
	}
}
