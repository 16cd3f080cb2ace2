package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
)

// compareScheduler measures a cell of VIPKV in pairs of windows, without and with admission control. It records the
// median ratio of the rate with it to the rate without, and leaves admission control on.
func (b *chatBench) compareScheduler(ctx context.Context, s *chatServers, c chatCell) error {
	measure := func(value string) (figures, error) {
		if err := s.setAdmissionControl(ctx, value); err != nil {
			return nil, err
		}
		f, err := s.measure(ctx, b.windowOf(c, b.window))
		if err != nil {
			return nil, err
		}
		if f[failures] > 0 {
			return nil, fmt.Errorf("%.0f operations failed with admission-control %s", f[failures], value)
		}
		fmt.Printf("%s: %s, admission-control %s: %s ops/s, p99 %s ms\n", s.title, c.name, value, threeDigits(f[rate]), threeDigits(f[p99]))
		return f, nil
	}
	var pairs result
	for range b.chat.schedulerPairs {
		off, err := measure("off")
		if err != nil {
			return err
		}
		on, err := measure("on")
		if err != nil {
			return err
		}
		pairs.VIPKV, pairs.Peer = append(pairs.VIPKV, on), append(pairs.Peer, off)
	}
	s.result.Scheduled[c.name] = pairs.ratio(rate)
	return nil
}

// setAdmissionControl changes that setting, and waits until all nodes have it.
func (s *chatServers) setAdmissionControl(ctx context.Context, value string) error {
	admin, err := s.vipkv.Admin(ctx)
	if err != nil {
		return err
	}
	ended := observe.Poll(ctx, time.Minute, func() bool {
		settings, failure := admin.ChangeSettings(ctx, map[string]string{"admission-control": value})
		err = failure
		return err != nil || len(settings.Behind) == 0
	})
	if !ended {
		return errors.Join(ctx.Err(), errors.New("the setting admission-control has not reached all nodes"))
	}
	return err
}
