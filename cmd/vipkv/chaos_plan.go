package main

// examplePlan is the output of vipkv chaos plan init. It is a complete plan: a test reads it.
const examplePlan = `# A plan of vipkv chaos run. Only the driver is required.
# Durations are written like 1m30s, and percentages like 1%.

# The defaults for all other keys: smoke (2 minutes), failover (each fault three times at a leader),
# soak (an hour), all (all workloads, each fault at each of its targets).
suite: smoke

# How nodes are reached. A fault is injected by the first driver that supports it. Some faults
# need no driver: transfer-leader, ping-pong, split, disconnect, hot-key. See vipkv chaos faults.
driver:
  # Sends signals to node processes on this host, which it finds by their addresses. It supports
  # the faults kill, restart and pause.
  processes: {}
  # If no supervisor restarts a node that has ended (vipkv demo and systemd with Restart=always do),
  # give the command that starts it:
  #   start: {default: "systemctl start vipkv@{{.ID}}"}

  # Your own commands, run by the local shell. "undo" must be harmless if there is nothing to
  # undo. Where this machine may be cut off from the nodes, "do" should also end the fault:
  # (sleep {{.Seconds}}; ...) &
  # exec:
  #   faults:
  #     kill:
  #       do: docker kill vipkv-{{.ID}}
  #       undo: docker start vipkv-{{.ID}}
  #     isolate:
  #       do: docker network disconnect vipkv vipkv-{{.ID}}
  #       undo: docker network connect vipkv vipkv-{{.ID}} || true
  #       check: "! docker network inspect vipkv | grep -q vipkv-{{.ID}}"

  # The same commands, run over ssh on the nodes' hosts.
  # ssh:
  #   command: [ssh, -oBatchMode=yes, "root@{{.Host}}"]
  #   faults:
  #     pause:
  #       do: pkill -STOP -x vipkv
  #       undo: pkill -CONT -x vipkv || true

# Per-node variables, which commands can use as {{.Vars.unit}}.
# nodes: {1: {unit: vipkv-a}, 2: {unit: vipkv-b}}

# The clients' workloads, and the operations per second of all clients together. "ranges" is the
# number of ranges to create. A probe writes to each 20 times a second to measure outages (gaps).
workloads: [register, set, counter, streams]
rate: 100
ranges: 4

# The run makes a tenant for itself. To use an existing one, which must be empty:
# tenant: {name: chaos, credential: "vipkv1_..."}

# Faults are drawn at random from the seed (0: a new seed, which is shown) ...
seed: 0
warm-up: 5s
duration: 100s
faults:
  swarm:
    every: 12s
    hold: 4s
    targets: [one, leader, placement]
    # allow: [kill, pause]
  # ... and happen at fixed times. Targets: one, minority, leader, leader:KEY, placement, all,
  # node:ID.
  # script:
  #   - {at: 10s, fault: kill, target: leader, hold: 5s}

# Limits for the cluster. The run always checks that no write is lost and no read is stale.
budgets:
  gap.max: 10s            # longest time without an acknowledged write, on the worst range
  # gap.kill.max: 3s      # the same, during or soon after a kill
  errors.max: 5%          # of the probes' writes
  recovery.max: 60s       # from an undo until the cluster says that it is healthy

# Stop early when this share of the probes' writes was not acknowledged for this long.
stop-if: {errors: 90%, for: 30s}

# Faults that would cost any range its quorum are skipped, unless this is true.
allow-quorum-loss: false
`
