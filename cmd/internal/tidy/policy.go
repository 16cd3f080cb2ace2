package tidy

import "regexp"

const module = "github.com/vipkv/vipkv"

// layer is a top-level folder and its level in the architecture. A package may import packages in its own
// top-level folder and in those of a lower level.
type layer struct {
	path  string
	level int
}

// layers lists all top-level folders. Folders of the same level are siblings, which never import each other.
func layers() []layer {
	return []layer{
		{"cmd", 5},
		{"chaos", 4},
		{"kv", 3},
		{"raftstore", 2}, {"txn", 2}, {"placement", 2},
		{"encryption", 1},
		{"proto", 0}, {"docs", 0},
	}
}

// kvFolders orders the folders of kv. Outside tests, a package imports only those of its own folder and of lower levels.
func kvFolders() []layer {
	return []layer{
		{"kv/operate", 4},
		{"kv/node", 3},
		{"kv/activity", 2}, {"kv/standby", 2},
		{"kv/gateway", 1}, {"kv/backup", 1},
		{"kv/tenant", 0}, {"kv/client", 0},
	}
}

// importRule restricts the imports of a folder and its subfolders. If several rules cover a package, the rule with the
// longest folder decides.
type importRule struct {
	from     string   // the folder that the rule applies to
	only     []string // folders of this module that it may import; nil: no restriction
	external []string // other modules that it may import, by prefix; nil: no restriction
	why      string   // the reason for the rule, for the message
}

func importRules() []importRule {
	proto := []string{"proto"}
	return []importRule{
		{"kv/client", []string{"proto", "kv/client"}, []string{"google.golang.org/", "golang.org/x/"},
			"user programs import it, so it depends on proto and grpc only"},
		{"cmd/chat", []string{"kv/client", "proto/rpcerr"}, nil, "users copy it, so it uses only the public SDK"},
		{"raftstore/replica", []string{"proto", "raftstore/support"}, nil,
			"the pure core depends on no engine, transport or other I/O"},
		{"raftstore/support", proto, nil, "it watches pairs of stores and does not know ranges"},
		{"raftstore/engine", []string{"proto", "raftstore/engine"}, nil, "it stores ordered bytes and does not know ranges"},
		{"raftstore/transport", proto, nil, "it sends messages and does not know replicas"},
		{"txn/mvcc", proto, nil, "it evaluates commands, as a pure function"},
		{"placement/schedule", proto, nil, "it decides about placement, as a pure function"},
		{"placement/tso", proto, nil, "the oracle does not depend on the placement driver's state"},
		{"encryption", []string{"proto", "encryption"}, nil, "it does not depend on how data is stored"},
		{"kv/tenant", []string{"proto", "encryption", "kv/tenant"}, nil, "the registry of tenants does not depend on servers"},
		{"kv/tenant/hold", []string{"proto", "txn/mvcc", "kv/tenant"}, nil, "it computes safe points and does not depend on servers"},
		{"kv/tenant/quota", []string{"proto", "txn/mvcc", "kv/tenant"}, nil, "it prices calls and does not depend on servers"},
		{"kv/tenant/custody", []string{"proto", "encryption", "txn/mvcc", "kv/tenant"}, nil,
			"it reaches ranges through an interface that it declares"},
		{"kv/gateway/httpapi", []string{"docs", "proto", "txn/mvcc", "kv/gateway", "kv/client"}, nil,
			"it translates HTTP to the calls of the gRPC services"},
		{"kv/node/member", []string{"proto", "encryption", "raftstore", "txn", "placement", "kv/gateway", "kv/gateway/route",
			"kv/gateway/conversation", "kv/tenant", "kv/node/peering"}, nil, "the simulator runs it, so it must not depend on kv/node"},
		{"kv/gateway/route", []string{"proto", "txn/mvcc"}, nil, "it reaches ranges through an interface that it declares"},
		{"kv/gateway/systemkv", []string{"proto", "txn", "kv/tenant", "kv/gateway/route"}, nil, "it only turns reads and writes into commands"},
		{"kv/gateway/inmemory", []string{"proto", "txn", "encryption", "kv/tenant", "kv/gateway"},
			[]string{"google.golang.org/", "github.com/prometheus/"}, "users' tests import it through clienttest, so it needs neither Pebble nor Raft"},
		{"kv/gateway/admin", []string{"proto", "txn", "encryption", "kv/tenant", "kv/gateway"}, nil,
			"it reaches nodes and the placement driver through interfaces that it declares"},
		{"kv/gateway", []string{"proto", "txn", "encryption", "kv/tenant", "kv/gateway/route", "kv/tenant/quota", "kv/tenant/usage", "kv/gateway/watch",
			"kv/gateway/consumer", "kv/gateway/conversation", "kv/gateway/epochs", "kv/gateway/online"}, nil,
			"it reaches ranges through interfaces that it declares"},
	}
}

// restrictedImport is an import that only some folders may use. The restriction also applies to tests.
type restrictedImport struct {
	target string   // import path or its prefix
	only   []string // the folders that may import target
	why    string   // the reason for the restriction, for the message
}

func restrictions() []restrictedImport {
	return []restrictedImport{
		{"github.com/cockroachdb/pebble", []string{"raftstore/engine"}, "raftstore/engine hides the engine's library"},
		{"go.etcd.io/raft", []string{"raftstore", "chaos"}, "Raft stays inside raftstore; the simulator drives it"},
		{module + "/chaos", []string{"chaos", "cmd/vipkv", "cmd/internal/cli/trial", "cmd/bench", "cmd/internal/deploy"},
			"only cmd may import the test harness"},
		{"github.com/hashicorp/vault", []string{"encryption/vault", "chaos"}, "encryption/vault hides Vault's library"},
		{"go.opentelemetry.io/otel", []string{"kv/activity/monitor/otlp", "kv/node"}, "the Go SDK must not require it"},
		{"github.com/spf13/cobra", []string{"cmd"}, "only cmd parses flags: packages take a Config"},
		{"go.yaml.in/yaml", []string{"cmd"}, "only cmd reads the configuration file"},
		// checkImport exempts test code from this row.
		{"testing", []string{}, "only tests, and packages whose name ends in test, may import it"},
	}
}

// purePackages lists the PURE packages, which must be deterministic. Their callers supply time and randomness, and
// perform all disk and network operations for them.
func purePackages() []string {
	return []string{
		"proto/authz", "proto/branch", "proto/invariant", "proto/keys", "proto/label", "proto/reqid", "proto/safepoint", "proto/starts", "proto/storage", "proto/version",
		"proto/memberstate", "raftstore/replica", "raftstore/support", "txn/mvcc", "txn/fair/policy", "txn/fair/shed", "txn/push",
		"placement/schedule",
	}
}

// impureImports lists the packages that a pure package must not import directly.
func impureImports() []string {
	return []string{
		"time", "net", "os", "sync", "sync/atomic", "context", "math/rand", "math/rand/v2", "crypto/rand",
		"log", "log/slog", "io/fs", "os/exec", "net/http",
	}
}

// corePackages lists the packages that both the product and the simulator must run.
func corePackages() []string { return []string{"raftstore/replica", "kv/node/member"} }

// bannedCall is a call, or a whole package, that code outside tests must not use.
type bannedCall struct {
	pkg     string   // import path
	name    string   // regular expression for the function's name
	except  []string // folders and files that may use it anyway
	instead string   // the replacement, for the message
}

func bannedCalls() []bannedCall {
	return []bannedCall{
		{"fmt", `^Print(f|ln)?$`, []string{"cmd"}, "a return value, an io.Writer, or the injected *slog.Logger"},
		{"log", `.`, []string{"cmd/internal/cli/start/start_log.go"}, "an injected *slog.Logger"},
		{"log/slog", `^(Debug|Info|Warn|Error|Log|Default|SetDefault)(Context|Attrs)?$`, nil, "an injected *slog.Logger"},
		{"os", `^Exit$`, []string{"cmd/vipkv/main.go", "cmd/bench/main.go", "chaos/mutants/overlay/main.go",
			"cmd/internal/gate/main.go", "cmd/internal/openapi/main.go", "cmd/internal/rpcpage/main.go", "cmd/chat/main.go",
			"tools/otlpreceiver/main.go"},
			"a returned error, which main turns into an exit code"},
		{"os", `^(Getenv|LookupEnv|Environ|ExpandEnv)$`, []string{"cmd", "chaos"}, "a field of Config"},
		{"os", `^ReadFile$`, []string{"chaos", "tools", "cmd/internal/gate", "cmd/internal/tidy", "cmd/bench", "cmd/chat",
			"cmd/internal/cli/start/hugepages_linux.go", "cmd/internal/cli/start/start_fault_chaos.go",
			"kv/node/memory.go", "kv/node/cgroup.go", "kv/operate/migrate/cluster.go"},
			"input.ReadSmall or input.ReadAtMost, which have a limit"},
		{"time", `^Sleep$`, []string{"chaos"}, "a timer in a select with ctx.Done()"},
		{"time", `^Tick$`, nil, "a time.Ticker that its owner stops"},
	}
}

// assertionNames matches the names of the functions that may panic. A panic reports a bug, never an ordinary error.
func assertionNames() *regexp.Regexp { return regexp.MustCompile(`^(invariant|must|Must)`) }

// panicFolders lists the folders whose code may panic anywhere, because they contain the test harness.
func panicFolders() []string { return []string{"chaos"} }

// panicsAllowed lists the functions that may panic although assertionNames and panicFolders do not cover them. The keys
// have the form file:function, and the values give the reason.
func panicsAllowed() map[string]string {
	return map[string]string{
		"placement/schedule/planner.go:New":      "a config that Validate refuses is the caller's bug",
		"raftstore/engine/mem.go:MemDisk.Crash":  "called by tests only; a wrong number is the test's bug",
		"raftstore/engine/mem.go:applyStep":      "asserts that the batch was checked",
		"raftstore/metrics.go:raftLogger.Fatal":  "part of raft's logger interface",
		"raftstore/metrics.go:raftLogger.Fatalf": "part of raft's logger interface",
		"raftstore/metrics.go:raftLogger.Panic":  "part of raft's logger interface",
		"raftstore/metrics.go:raftLogger.Panicf": "part of raft's logger interface",
		"txn/executor.go:NewExecutor":            "a config that Validate refuses is the caller's bug",
		"proto/wait/wait.go:All":                 "passes a function's panic on to the caller of All",
		"proto/wait/inturn.go:AllInTurn":         "passes a function's panic on to the caller of AllInTurn",
		"txn/write.go:lane.outcome":              "passes an evaluation's panic on to the request's handler",
		"raftstore/replica/core.go:Core.guard":   "panics again unless a failed read of the log caused the panic",
		"raftstore/replica/log.go:raftLog.fail":  "raft cannot pass on a read error, so Core.guard recovers the panic",
	}
}

// varsAllowed lists exceptions to the ban on package-level variables. Each key is a folder and a variable's name,
// separated by a space. The values give the reason.
func varsAllowed() map[string]string {
	return map[string]string{"cmd/vipkv buildVersion": "the linker sets it, and nothing changes it"}
}

// stateAllowed lists the folders that may keep package-level state.
func stateAllowed() []string { return []string{"proto/fault", "proto/fault/point"} }
