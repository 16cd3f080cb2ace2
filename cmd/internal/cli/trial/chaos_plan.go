package trial

// examplePlan is the output of vipkv chaos plan init. A test checks that it is a valid plan.
const examplePlan = `# A plan of vipkv chaos run. Only the driver is required.
# Durations are written like 1m30s, and percentages like 1%.

# The suite sets the defaults for all other keys. It is one of:
#   smoke     runs for 2 minutes
#   failover  injects each fault three times at a leader
#   soak      runs for an hour
#   all       runs all workloads, and injects each fault at each of its targets
suite: smoke

# Drivers inject faults into nodes. Each fault uses the first driver that supports it. Some faults
# need no driver: transfer-leader, ping-pong, split, disconnect, hot-key. See vipkv chaos faults.
driver:
  # Sends signals to node processes on this host, which it finds by their addresses. It supports
  # the faults kill, restart and pause.
  processes: {}
  # A supervisor, such as vipkv demo or systemd with Restart=always, restarts a killed node. If
  # there is no supervisor, give the command that starts a node:
  #   start: {default: "systemctl start vipkv@{{.ID}}"}

  # Your own commands, run by the local shell. "undo" must be harmless if there is nothing to
  # undo. If a fault can cut this machine off from the nodes, "undo" might not reach them. For
  # such a fault, "do" should also schedule the fault's end: (sleep {{.Seconds}}; ...) &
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
# number of ranges to create. To measure outages (gaps), a probe client writes to each range 20
# times a second.
workloads: [register, set, counter, streams]
rate: 100
ranges: 4

# The run makes a tenant for itself. To use an existing one, which must be empty:
# tenant: {name: chaos, credential: "vipkv1_..."}

# The seed for random faults. With 0, the run chooses a seed and prints it.
seed: 0
warm-up: 5s
duration: 100s
faults:
  # "swarm" injects random faults.
  # "every" is the mean pause between two faults, "hold" their mean duration.
  swarm:
    every: 12s
    hold: 4s
    targets: [one, leader, placement]
    # allow: [kill, pause]
  # Faults at fixed times. Targets: one, minority, leader, leader:KEY, placement, all, node:ID.
  # script:
  #   - {at: 10s, fault: kill, target: leader, hold: 5s}

# The run fails if the cluster exceeds one of these limits. It always checks that no write is lost
# and no read is stale.
budgets:
  gap.max: 10s            # longest time without an acknowledged write, on the worst range
  # gap.kill.max: 3s      # like gap.max, but only during or soon after a kill
  errors.max: 5%          # share of the probes' writes that may fail
  recovery.max: 60s       # time from undoing a fault until the cluster reports that it is healthy

# Stop early if, for the time "for", the share "errors" of the probes' writes is not acknowledged.
stop-if: {errors: 90%, for: 30s}

# Set this to true to allow faults that make a range lose its quorum. Otherwise they are skipped.
allow-quorum-loss: false
`
