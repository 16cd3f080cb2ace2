//go:build linux

package salesday_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/workload/chat"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	overloadShare   = 0.25 // of a core, for each node
	overloadFactor  = 3    // the offered rate, as a multiple of the capacity
	capacityCallers = 256
	// stageTime is longer than the SDK's timeout, so that each stage sees calls end that have waited for all of it.
	stageTime = 15 * time.Second
)

// stage is the beginning of a part of the overload.
type stage struct {
	name string
	at   int64
	send int // the index of its first send
}

// overload offers three nodes three times their capacity. Meanwhile the busiest is killed, and two others join.
func (d *day) overload() {
	ctx := d.t.Context()
	credential, err := d.c.NewTenant(ctx, "crowd")
	must(d.t, err)
	var endpoints []string
	for _, n := range d.running() {
		endpoints = append(endpoints, d.c.Endpoint(n))
	}
	crowd := openCrowd(d.t, client.Options{Endpoints: endpoints, Credential: credential})
	calm := d.withdrawals()
	began := d.phase("the capacity is measured")
	must(d.t, d.c.LimitCPU(overloadShare))
	stopStatus := d.pollStatus(endpoints)
	defer stopStatus()
	capacity := measure.Load{Callers: capacityCallers, WarmUp: 3 * time.Second}.Run(ctx, 5*time.Second, crowd.send).Rate()
	d.figure("capacity", "%.0f sends a second by %d waiting callers, on three nodes with %v of a core each",
		capacity, capacityCallers, overloadShare)
	if capacity == 0 {
		d.t.Fatal("the cluster has served no send")
	}

	var stages []stage
	begin := func(name string) int64 {
		stages = append(stages, stage{name, d.phase(name), len(crowd.ledger.Sends())})
		return stages[len(stages)-1].at
	}
	begin("three times the capacity")
	var loaded map[int]int
	var busiest int
	var fault history.Fault
	measure.Load{Rate: overloadFactor * capacity, Random: true}.During(ctx, crowd.send, func() { // the ledger has the outcomes
		d.sleep(stageTime)
		loaded, busiest = d.withdrawals(), d.last().busiestNode()
		fault = d.kill(busiest, begin("a node dies under overload"))
		d.sleep(stageTime)
		begin("two nodes join under overload")
		d.join(2)
		d.sleep(stageTime)
		begin("the overload ends")
	})
	stopStatus()
	d.judgeElections(d.watcher.since(began), kill{uint64(busiest), fault.Start}, calm, loaded)
	must(d.t, d.c.LimitCPU(0))
	d.judgeStages(stages, crowd.ledger.Sends(), capacity)
	d.replace(busiest, fault)
	must(d.t, d.c.WaitHealthy(ctx, 4))
	d.judgeCrowd(crowd)
}

// pollStatus runs vipkv status with its default timeout, pausing for a second between runs. The function that it returns
// stops that, and judges the answers.
func (d *day) pollStatus(endpoints []string) (stop func()) {
	cli := proctest.CLI{T: d.t, Binary: d.binary, Endpoints: endpoints, Credential: d.credential, Timeout: patience}
	ctx, cancel := context.WithCancel(d.t.Context())
	var (
		polling sync.WaitGroup
		runs    int
		slowest time.Duration
		silent  []string
	)
	polling.Go(func() {
		for ok := true; ok; ok = observe.Sleep(ctx, time.Second) == nil {
			began := time.Now()
			// The exit code does not tell: it is the same for a dead node and for a cluster that gives no status.
			if _, stdout, stderr := cli.Run("status", "--json"); !strings.Contains(stdout, `"answering_node"`) {
				silent = append(silent, fmt.Sprintf("status at %v: %s%s", began.Sub(d.load.Began).Round(time.Second), stdout, stderr))
			}
			runs, slowest = runs+1, max(slowest, time.Since(began))
		}
	})
	return sync.OnceFunc(func() {
		cancel()
		polling.Wait()
		d.figure("vipkv status under overload", "%d runs, the slowest in %v", runs, slowest.Round(time.Millisecond))
		d.requireNone("runs of vipkv status without an answer", silent)
	})
}

// judgeStages reports what became of the sends that began in each stage, and requires that the overload was real.
func (d *day) judgeStages(stages []stage, sends []chat.Send, capacity float64) {
	describe := func(from, to stage) (offered float64) {
		counts, example := map[measure.Outcome]int{}, ""
		for _, s := range sends[from.send:to.send] {
			o := measure.OutcomeOf(s.Err)
			if counts[o]++; o == measure.Failed {
				example = "; the last failure: " + s.Err.Error()
			}
		}
		inTime := 0 // served within the stage, whenever they began
		for _, s := range sends {
			if at := int64(s.Ended.Sub(d.load.Began)); s.Err == nil && at >= from.at && at < to.at {
				inTime++
			}
		}
		carried := capacity * time.Duration(to.at-from.at).Seconds()
		offered = float64(to.send-from.send) / carried
		d.figure(fmt.Sprintf("sends from %q to %q", from.name, to.name),
			"%d served, %d shed, %d unknown, %d failed; %.2f times the capacity offered, and %.2f served meanwhile%s",
			counts[measure.Served], counts[measure.Shed], counts[measure.Unknown], counts[measure.Failed], offered, float64(inTime)/carried, example)
		return offered
	}
	for i, next := range stages[1:] {
		describe(stages[i], next)
	}
	offered, offeredMin := describe(stages[0], stages[len(stages)-1]), 0.95*overloadFactor
	overloaded := 0
	for _, s := range sends {
		if measure.OutcomeOf(s.Err) == measure.Shed && rpcerr.IsOverloaded(s.Err) {
			overloaded++
		}
	}
	d.report.Budgets = append(d.report.Budgets,
		report.Budget{Name: "offered load against the capacity", Limit: fmt.Sprintf("at least %.2f", offeredMin),
			Value: fmt.Sprintf("%.2f", offered), OK: offered >= offeredMin},
		report.Budget{Name: "sends shed for overload", Limit: "at least 1", Value: strconv.Itoa(overloaded), OK: overloaded > 0})
}

// judgeElections requires that only transfers and the kill have changed leaders. calm and loaded are the nodes'
// withdrawals before the load and before the kill.
func (d *day) judgeElections(samples []sample, k kill, calm, loaded map[int]int) {
	if len(samples) == 0 || samples[0].at >= k.at || samples[len(samples)-1].at < k.at+int64(stageTime) {
		d.report.AddProblem(errors.New("the samples of the ranges do not cover the overload"))
	}
	terms := explainTerms(samples, d.operators(), k)
	d.figure("new terms under overload", "%d by transfers, %d by the kill, %d by other elections, in %d samples",
		terms.transfers, terms.afterKill, len(terms.elections), len(samples))
	if terms.afterKill == 0 {
		d.report.AddProblem(errors.New("the samples show no election after the kill, so they prove nothing about others"))
	}
	d.requireNone("elections caused by load", terms.elections)

	var suspicions []string
	for n, count := range loaded {
		if count > calm[n] {
			suspicions = append(suspicions, fmt.Sprintf("node %d withdrew its support %d times before the kill", n, count-calm[n]))
		}
	}
	for n, count := range d.withdrawals() {
		before, knewVictim := loaded[n]
		if count > before+1 || count > 0 && !knewVictim {
			suspicions = append(suspicions, fmt.Sprintf("node %d withdrew its support %d times after the kill", n, count-before))
		}
	}
	d.requireNone("nodes that took a live node for dead", suspicions)
}

// judgeCrowd reads all messages back, and compares them with the outcomes of the sends and with the deliveries.
func (d *day) judgeCrowd(c *crowd) {
	messages, err := c.ledger.ReadBack(d.t.Context(), c.senders)
	must(d.t, err)
	observe.Poll(d.t.Context(), time.Minute, func() bool { return len(c.ledger.Misdelivered()) == 0 }) // the check names those who are behind
	d.figure("messages of the crowd", "%d read back, and compared with what %d online users have received", messages, rooms/roomsPerUser)
	d.requireNone("messages lost, doubled, misdelivered, or stored though shed", c.violations())
}

// requireNone fails the day if anything was found, and reports the first findings.
func (d *day) requireNone(name string, found []string) {
	d.figure(name, "%d", len(found))
	d.report.Budgets = append(d.report.Budgets, report.Budget{Name: name, Limit: "0", Value: strconv.Itoa(len(found)), OK: len(found) == 0})
	for _, text := range found[:min(len(found), 5)] {
		d.report.AddProblem(errors.New(text))
	}
}
