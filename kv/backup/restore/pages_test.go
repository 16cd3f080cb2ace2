package restore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestPagesInSharesHaveEachRowOnce(t *testing.T) {
	frames := []string{"abcde", "", "fg"}
	for share, wantReads := range map[int]int{1: 8, 6: 5, 100: 3} { // a row has three bytes
		got, reads, passed := "", 0, 0
		next := inShares(len(frames), share, func() { passed++ }, func(i int) (rows []*vipkvpb.Change, _ error) {
			for _, key := range []byte(frames[i]) {
				rows = append(rows, &vipkvpb.Change{Key: []byte{key}})
			}
			reads++
			return rows, nil
		})
		err := eachRow(next, func(row *vipkvpb.Change) { got += string(row.Key) })
		if err != nil || got != "abcdefg" || reads != wantReads || passed != len(frames) {
			t.Errorf("a share of %d bytes: %q after %d reads of %d frames, %v", share, got, reads, passed, err)
		}
	}
}

func TestReadAheadOpensFramesAtOnceAndKeepsTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for depth, want := range map[int]time.Duration{0: 10 * time.Second, 4: 4 * time.Second} {
			var source Source
			got, fetches, began, damaged := "", 0, time.Now(), errors.New("damaged")
			err := eachRow(source.readAhead(depth, func() (pages, error) {
				if fetches++; fetches > 4 {
					return nil, damaged
				}
				n := byte(fetches)
				return func() ([]*vipkvpb.Change, error) {
					time.Sleep(time.Duration(5-n) * time.Second)
					return []*vipkvpb.Change{{Key: []byte{'0' + n}}}, nil
				}, nil
			}), func(row *vipkvpb.Change) { got += string(row.Key) })
			if source.Close(); !errors.Is(err, damaged) || got != "1234" || fetches != 5 || time.Since(began) != want {
				t.Errorf("depth %d: %q after %d fetches and %v, %v", depth, got, fetches, time.Since(began), err)
			}
		}
	})
}
