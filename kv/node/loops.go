package node

import (
	"context"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/vipkv/vipkv/proto/watchdog"
)

// loopSet knows which long-lived loops of a node have not returned. The zero value is ready.
type loopSet struct {
	names sync.Map // *string -> nil
}

// run runs a loop. faultPoint is Config.FaultPoint.
func (s *loopSet) run(ctx context.Context, loop func(context.Context) error, faultPoint func(string)) error {
	function := runtime.FuncForPC(reflect.ValueOf(loop).Pointer()).Name()
	name := strings.NewReplacer("(*", "", ")", "", "-fm", "").Replace(path.Base(function)) // such as audit.Log.Run
	s.names.Store(&name, nil)
	defer s.names.Delete(&name)
	return loop(watchdog.Loop(watchdog.WithFaultPoints(ctx, faultPoint), name))
}

// running lists the loops, for a message.
func (s *loopSet) running() string {
	var names []string
	for name := range s.names.Range {
		names = append(names, *name.(*string))
	}
	if names == nil {
		return "calls in progress"
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
