package upgrade_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
)

const (
	patience = 3 * time.Minute        // for steps that take seconds on an idle machine
	pace     = 250 * time.Millisecond // mean pause of each of about fifty clients
	// Each state of the cluster must acknowledge this many operations and writes.
	stepOps, stepWrites = 150, 50
)

// The exit codes of vipkv that the test expects.
const exitOther, exitNotFound, exitConflict, exitDirectory, exitProblems = 1, 3, 4, 8, 12

// scenario is a cluster under load, and the tools of its operator and of a tenant.
type scenario struct {
	t   *testing.T
	bin binaries
	c   *proc.Cluster
	run *live.Session

	operator, oldOperator, oldUser cli
	visits                         int   // calls of useOldCommands
	annotationsFrom                int64 // the time of the load from which reactions must be served
}

// Three nodes of a release become this build, one at a time. Node 2 goes back once. The placement driver runs
// on both binaries while they are mixed.
func TestRollingUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: builds a release, and restarts its nodes under load")
	}
	bin := build(t)
	began := time.Now()
	s := start(t, bin)
	stopProgram := startProgram(t, s.bin.program, s.oldUser, "during")
	var online *chat
	if s.clusterVersion() >= version.Push { // older releases have no online users
		online = s.startChat()
	}
	s.work()
	s.oldOperator.awaitHealthy()

	s.replace(2, s.bin.new)
	s.driveFrom(2)
	s.operator.expect(exitConflict, "", "upgrade", "finish", "--yes") // nodes 1 and 3 are old
	s.useOldCommands()
	s.underLoudLoad(func() {
		s.replace(1, s.bin.new)
		s.driveFrom(3)
		s.replace(2, s.bin.old)
		s.driveFrom(2)
		s.replace(3, s.bin.new)
		s.replace(2, s.bin.new)
	})
	s.useOldCommands()

	s.operator.expect(0, `"step":"ready"`, "--json", "upgrade", "status")
	released := s.clusterVersion()
	if released < version.Settings {
		s.operator.expect(exitConflict, "vipkv upgrade finish", "config", "set", "lost-after", "2m")
	}
	if released < version.Members {
		s.refuseConversations()
	}
	if released < version.Annotations {
		s.refuseAnnotations(released)
	}
	if released < version.Threads && released >= version.Push {
		s.refuseThreads()
	}
	s.operator.expect(0, "", "upgrade", "finish", "--yes")
	if released < version.Annotations {
		s.annotationsFrom = s.run.Now()
	}
	if online != nil {
		online.joinNextRooms()
	}
	s.operator.expect(0, "", "config", "set", "lost-after", "2m")
	s.operator.expect(0, `"step":"none"`, "--json", "upgrade", "status")
	s.work()
	s.useOldCommands()
	s.useConversations(released)
	s.useAnnotations(released)
	s.useThreads(released)
	for n := 1; n <= 3; n++ {
		s.refuseOldBinary(n)
	}

	if online != nil {
		online.finish()
	}
	t.Logf("the program with the release's SDK made %d rounds", stopProgram())
	startProgram(t, s.bin.program, s.oldUser, "after")()
	s.judge()
	t.Logf("%v without the builds", time.Since(began).Round(time.Second))
}

// start starts a cluster of a release, and the workloads.
func start(t *testing.T, bin binaries) *scenario {
	ctx := t.Context()
	// Small ranges make both binaries split ranges.
	c := proctest.NewCluster(t, proc.Options{Binary: bin.old, Set: []string{"split-bytes=65536"}})
	s := &scenario{t: t, bin: bin, c: c}
	admin, err := c.AdminCredential()
	must(t, err)
	user, err := c.NewTenant(ctx, "user")
	must(t, err)
	endpoints := strings.Join(c.Endpoints(), ",")
	s.operator = cli{t, bin.new, endpoints, admin}
	s.oldOperator, s.oldUser = cli{t, bin.old, endpoints, admin}, cli{t, bin.old, endpoints, user}

	_, err = c.Tenant(ctx, "load")
	must(t, err)
	_, err = c.SplitAndWait(ctx, "load", workload.SplitKeys("load/")...)
	must(t, err)
	s.run, err = live.StartSession(ctx, live.SessionConfig{
		Name: "load", Tenant: c.Tenant, Timeout: patience, Audit: true, Load: load.Config{Pace: pace},
		Options: workload.Options{Prefix: "load/", Tenants: []string{"a", "b"}},
		// Every operation must be answered, and conversations of an older release are refused until the upgrade is finished.
		Workloads: slices.DeleteFunc(workload.Names(), func(name string) bool { return name == "conversations" && s.clusterVersion() < version.Members }),
	})
	must(t, err)
	t.Cleanup(s.run.Stop)
	return s
}

func (s *scenario) clusterVersion() version.Version {
	s.t.Helper()
	cmd := s.operator.runner().Command(patient("--json", "upgrade", "status")...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() == exitConflict && strings.Contains(string(out), "the cluster is at version 1,") {
		return version.First // all nodes run 0.2.0, which lacks this call
	}
	var status struct{ Version version.Version }
	if err := cmp.Or(err, json.Unmarshal(out, &status)); err != nil {
		s.t.Fatalf("upgrade status: %v\n%s", err, out)
	}
	return status.Version
}

// work waits until the cluster has done enough work in its present state.
func (s *scenario) work() {
	s.t.Helper()
	must(s.t, s.run.Await(s.t.Context(), s.run.Now(), stepOps, stepWrites))
}

// stop stops a node as soon as no range needs it.
func (s *scenario) stop(n int) {
	s.t.Helper()
	s.operator.expect(0, "can be stopped", "node", "ok-to-stop", strconv.Itoa(n), "--wait", patience.String())
	must(s.t, s.c.Stop(n))
}

// restart restarts a node with another binary.
func (s *scenario) restart(n int, binary string) {
	s.t.Helper()
	s.stop(n)
	s.operator.expect(exitConflict, fmt.Sprintf("node %d is down", n), "node", "ok-to-stop", strconv.Itoa(n%3+1))
	s.c.SetBinary(n, binary)
	must(s.t, s.c.Start(n))
	must(s.t, s.c.WaitHealthy(s.t.Context(), 3))
}

// replace is restart, and lets the cluster work afterwards.
func (s *scenario) replace(n int, binary string) {
	s.t.Helper()
	from := s.run.Now()
	s.restart(n, binary)
	s.work()
	s.t.Logf("node %d runs %s after %v: %v", n, filepath.Base(binary),
		time.Duration(s.run.Now()-from).Round(100*time.Millisecond), s.run.Since(from))
}

// driveFrom moves the placement driver and the timestamp oracle to a node, and lets them work there.
func (s *scenario) driveFrom(n int) {
	s.t.Helper()
	s.moveDriver(n)
	s.work()
}

func (s *scenario) moveDriver(n int) {
	s.t.Helper()
	ctx := s.t.Context()
	admin, err := s.c.Admin(ctx)
	must(s.t, err)
	must(s.t, observe.WaitFor(ctx, patience, "move the placement driver", func() (string, error) {
		if status, err := admin.Status(ctx); err == nil && status.PlacementLeaderNode == uint64(n) {
			return "", nil
		}
		return fmt.Sprintf("the last transfer returned %v", admin.TransferLeader(ctx, uint64(proto.SystemRange), uint64(n))), nil
	}))
}

// useOldCommands runs the release's command line. Each call of it knows only one node, and the nodes take turns.
func (s *scenario) useOldCommands() {
	s.t.Helper()
	s.visits++
	name, calls := fmt.Sprint("visit-", s.visits), s.visits
	next := func(c cli) cli {
		calls++
		c.endpoints = s.c.Endpoint(calls%3 + 1)
		return c
	}
	user := s.oldUser
	next(user).expect(exitNotFound, "", "kv", "get", name)
	next(user).expect(0, "", "kv", "put", name, "blue")
	next(user).expect(exitConflict, "", "kv", "put", "--if-absent", name, "red")
	next(user).expect(0, `"value":"blue"`, "--json", "kv", "get", name)
	next(user).expect(0, "", "stream", "append", "visits", name, "--expect-last-seq", strconv.Itoa(s.visits-1))
	next(user).expect(0, name, "stream", "read", "visits", "--last", "1")

	created := next(s.oldOperator).expect(0, "", "tenant", "create", name)
	user.credential = regexp.MustCompile(`vipkv1_\w+`).FindString(created)
	for n := 1; n <= 3; n++ {
		next(user).expect(0, "", "kv", "put", "a", "b")
	}
	next(s.oldOperator).expect(0, s.c.Endpoint(3), "node", "list")
	next(s.oldOperator).expect(0, "", "range", "list")
	// Scripts wait for exit code 0 between restarts, so mixed versions must not count as a problem.
	must(s.t, observe.WaitFor(s.t.Context(), patience, "wait for a status without problems", func() (string, error) {
		status, err := s.c.Status(s.t.Context())
		return strings.Join(status.GetProblems(), "; "), err
	}))
}

// refuseOldBinary checks that the release no longer starts on a node's directory, and that this build still does.
func (s *scenario) refuseOldBinary(n int) {
	s.t.Helper()
	s.stop(n)
	s.c.SetBinary(n, s.bin.old)
	must(s.t, s.c.Start(n))
	must(s.t, s.c.WaitEnded(exitDirectory, n))
	log, err := proc.Tail(s.c.Log(n), 1<<10)
	if err != nil || !strings.Contains(log, "use a newer version") {
		s.t.Errorf("the release does not say why it refuses node %d: %v\n%s", n, err, log)
	}
	s.c.SetBinary(n, s.bin.new)
	must(s.t, s.c.Start(n))
	must(s.t, s.c.WaitHealthy(s.t.Context(), 3))
}

// judge runs all checkers, and requires that the cluster has answered every operation. An operation may be refused only
// because of what other clients have written. Reactions wait for the end of an upgrade from a release that lacks them.
//
// If the SDK had to repeat a write whose key must not exist, and the key exists, it reports an unknown outcome (see
// rpcerr.ProvesNoEffect). That is such a refusal too; the audit finds out whether the write took effect. The same holds for a repeated
// write to a conversation, if its user is no member or its record is gone.
func (s *scenario) judge() {
	must(s.t, s.run.Finish(s.t.Context()).Err())
	ops := s.run.Ops()
	must(s.t, judge.Err(judge.All(ops, nil, judge.Options{})))
	conflict := regexp.MustCompile(`condition \d+ failed|other clients changed|a balance would fall below zero`)
	recordGone := regexp.MustCompile(`^(edit|recall|annotate): .*(the records were truncated|the record was redacted)`)
	repeatedByStranger := regexp.MustCompile(`an attempt got no answer.*: the user is not a member of the conversation$`)
	tooEarly := regexp.MustCompile(`^annotate: .*(code = Unimplemented|vipkv upgrade finish)`) // an old node, or the closed gate
	for _, op := range ops {
		if recordGone.MatchString(op.Err) || repeatedByStranger.MatchString(op.Err) ||
			op.Invoke < s.annotationsFrom && tooEarly.MatchString(op.Err) {
			continue
		}
		if op.Type != history.OK && !conflict.MatchString(op.Err) {
			s.t.Errorf("%s of %q at %v: %s: %s", op.Kind, op.Key, time.Duration(op.Invoke), op.Type, op.Err)
		}
	}
	s.t.Logf("in all, with conflicts between clients as failed or unknown: %v", history.CountAll(ops))
}
