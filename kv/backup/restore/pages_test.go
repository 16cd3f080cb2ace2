package restore

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestPagesInSharesHaveEachRowOnce(t *testing.T) {
	frames := []string{"abcde", "", "fg"}
	for share, wantReads := range map[int]int{1: 8, 6: 5, 100: 3} { // a row has three bytes
		var source Source
		got, reads, passed := "", 0, 0
		next := inShares(len(frames), share, func() { passed++ }, func(i int) (rows []*vipkvpb.Change, _ error) {
			for _, key := range []byte(frames[i]) {
				rows = append(rows, &vipkvpb.Change{Key: []byte{key}})
			}
			reads++
			return rows, nil
		})
		err := eachRow(source.readAhead(next), func(row *vipkvpb.Change) { got += string(row.Key) })
		if source.Close(); err != nil || got != "abcdefg" || reads != wantReads || passed != len(frames) {
			t.Errorf("a share of %d bytes: %q after %d reads of %d frames, %v", share, got, reads, passed, err)
		}
	}
}
