//go:build integration

package monitoring

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

type object = map[string]any

const alertsFile = "../../../deploy/prometheus/alerts.yml"

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// writeYAML writes a document as JSON, which is also YAML, and returns its path.
func writeYAML(t *testing.T, document any) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.yml")
	encoded, err := json.Marshal(document)
	if err == nil {
		err = os.WriteFile(path, encoded, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	abs, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return abs
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", args, err, out)
	}
}

// input is a series, with its first value and its growth in a minute: once in trouble, and once in good health.
type input struct{ series, firing, silent string }

func alertInputs() map[string][]input {
	const put = `vipkv_gateway_request_seconds_count{method="/vipkv.v1.KV/Put",`
	return map[string][]input{
		"NodeDown":     {{"up{", "0+0", "1+0"}},
		"MajorityDown": {{"vipkv_cluster_live_nodes{", "4+0", "3+0"}},
		"ClusterGone":  nil, // the other nodes are left out
		"ZoneLossStopsRanges": {{`vipkv_cluster_ranges_at_risk{level="zone",domain="a",`, "4+0", "4+0"},
			{`vipkv_cluster_failure_domains{level="zone",`, "3+0", "1+0"}},
		"MemberMissing":         {{"vipkv_cluster_nodes{", "3+0", "3+0"}, {"vipkv_cluster_live_nodes{", "2+0", "3+0"}},
		"NodeDamaged":           {{`vipkv_cluster_node_damaged{node="2",address="node2:7400",`, "1+0", "0+0"}},
		"OldClusterServes":      {{"vipkv_old_nodes_serving{", "2+0", "0+0"}},
		"RangesUnavailable":     {{"vipkv_cluster_ranges_without_leader{", "1+0", "0+0"}},
		"DriverUnreachable":     {{"vipkv_cluster_report_age_seconds{", "0+60", "0.5+0"}},
		"RangesUnderReplicated": {{"vipkv_cluster_ranges_under_replicated{", "4+0", "0+0"}},
		"ReplicasDiffer":        {{"vipkv_verify_alarms{", "1+0", "0+0"}},
		"CallsFail": {{put + `code="OK",`, "0+1000", "0+1000"}, {put + `code="Unavailable",`, "0+50", "0+5"},
			{put + `code="FailedPrecondition",`, "0+500", "0+500"}},
		"CallsSlow":   {{put + `code="OK",`, "0+1000", "0+1000"}, {"vipkv_slow_calls_total{", "0+50", "0+5"}},
		"DiskFilling": {{"vipkv_store_disk_bytes{", "100+0", "100+0"}, {"vipkv_store_disk_free_bytes{", "14+0", "16+0"}},
		"DiskSlow": {{`vipkv_raftstore_log_sync_seconds_bucket{le="0.0512",`, "0+90", "0+100"},
			{`vipkv_raftstore_log_sync_seconds_bucket{le="0.4096",`, "0+100", "0+100"},
			{`vipkv_raftstore_log_sync_seconds_bucket{le="+Inf",`, "0+100", "0+100"}},
		"NodeSlow":            {{"vipkv_node_slow{", "1+0", "0+0"}},
		"WritesStall":         {{"vipkv_store_write_stalls_total{", "0+1", "9+0"}},
		"HeartbeatsMissed":    {{"vipkv_raftstore_support_withdrawals_total{", "0+1", "9+0"}},
		"ClockWrong":          {{"vipkv_node_clock_offset_seconds{", "-6+0", "-1+0"}},
		"CertificateExpiring": {{"vipkv_client_certificate_end_seconds{", "300000+0", "900000+0"}},
		"CredentialExpiring":  {{"vipkv_credentials_expiring{", "1+0", "0+0"}},
		"NodeOverloaded":      {{"vipkv_overload_shed_ratio{", "0.2+0", "0.02+0"}},
		"PoolNeedsNodes": {{`vipkv_pool_nodes{pool="a",`, "3+0", "3+0"},
			{`vipkv_pool_nodes_needed{pool="a",`, "4+0", "3+0"}},
		"ReservationsAtRisk": {{`vipkv_pool_nodes{pool="b",`, "3+0", "3+0"},
			{`vipkv_pool_nodes_for_reservations{pool="b",`, "4+0", "3+0"}},
		"KeyServiceFails": {{`vipkv_key_service_unwraps_total{service="v",outcome="ok",`, "0+0", "0+9"},
			{`vipkv_key_service_unwraps_total{service="v",outcome="unreachable",`, "0+2", "3+0"}},
		"KeyServiceDown": {{`vipkv_key_service_up{service="v",`, "0+0", "1+0"}},
		"KeyServiceTokenExpiring": {{`vipkv_key_service_token_left_seconds{service="v",`, "250000-60", "300000-60"},
			{`vipkv_key_service_token_lifetime_seconds{service="v",`, "2764800+0", "2764800+0"}},
		"AuditUnwritten":       {{"vipkv_audit_unwritten_records{", "2+0", "0+0"}},
		"BackupOld":            {{`vipkv_backup_age_seconds{job_name="daily",`, "90000+60", "80000+60"}},
		"FullBackupUnfinished": {{`vipkv_backup_unfinished_seconds{job_name="daily",`, "260000+60", "200000+60"}},
		"ConsumerBehind":       {{`vipkv_consumer_lag_seconds{tenant="acme",`, "0+60", "70+0"}},
		"BackupHoldNearLimit":  {{`vipkv_backup_hold_used_ratio{tenant="7",`, "0.9+0", "0.5+0"}},
		"BackupHoldEnded": {{`vipkv_hold_yields_total{holder="backup",`, "0+1", "3+0"},
			{`vipkv_hold_yields_total{holder="consumer",`, "0+0", "0+1"}},
		"StandbyBehind": {{"vipkv_standby_lag_seconds{", "0+60", "2+0"}},
		"StandbyBroken": {{`vipkv_standby_tenants{role="primary",state="stale",`, "1+0", "0+0"},
			{`vipkv_standby_tenants{role="primary",state="following",`, "5+0", "6+0"}},
		"StandbyNotReady":    {{"vipkv_standby_ready{", "0+0", "1+0"}},
		"StandbyStopsWrites": {{"vipkv_standby_refusing_tenants{", "1+0", "0+0"}},
		"QuotaNearlyUsed":    {{`vipkv_quota_warnings{resource="storage",`, "2+0", "0+0"}},
	}
}

func TestIntegrationEachAlertFiresAndIsSilent(t *testing.T) {
	promtool(t, "check", "config", "../../../deploy/prometheus/prometheus.yml")
	rules, runbooks := read(t, alertsFile), read(t, "../../../docs/runbooks.md")
	alerts := regexp.MustCompile(`- alert: VIPKV(\w+)`).FindAllStringSubmatch(rules, -1)
	if len(alerts) != len(alertInputs()) {
		t.Errorf("there are %d alerts, and inputs for %d", len(alerts), len(alertInputs()))
	}
	var tests []object
	for _, match := range alerts {
		name := "VIPKV" + match[1]
		if !strings.Contains(runbooks, "\n## "+name+"\n") ||
			!strings.Contains(rules, "runbook: docs/runbooks.md#"+strings.ToLower(name)+"\n") {
			t.Errorf("%s has no runbook", name)
		}
		var firing, silent []object
		for _, other := range []string{"node2", "node3"} {
			up := object{"series": `up{job="vipkv",instance="` + other + `"}`, "values": "1+0x90"}
			if silent = append(silent, up); name != "VIPKVClusterGone" {
				firing = append(firing, up)
			}
		}
		for _, in := range alertInputs()[match[1]] {
			series := in.series + `job="vipkv",instance="node1"}`
			firing = append(firing, object{"series": series, "values": in.firing + "x90"})
			silent = append(silent, object{"series": series, "values": in.silent + "x90"})
		}
		test := func(series []object, expr string, want ...object) object {
			return object{"name": name, "interval": "1m", "input_series": series,
				"promql_expr_test": []object{{"expr": expr, "eval_time": "90m", "exp_samples": want}}}
		}
		tests = append(tests, test(silent, "ALERTS"), test(firing, `count by (alertname) (ALERTS{alertstate="firing"})`,
			object{"labels": `{alertname="` + name + `"}`, "value": 1}))
	}
	promtool(t, "test", "rules", writeYAML(t, object{"rule_files": []string{absolute(t, alertsFile)}, "tests": tests}))
}

// alertAt returns a test of promtool: whether an alert fires after some minutes. series maps names to values, which are
// a minute apart.
func alertAt(alert string, minutes int, fires bool, series map[string]string) object {
	var inputs, want []object
	for name, values := range series {
		inputs = append(inputs, object{"series": name, "values": values})
	}
	if fires {
		want = []object{{"labels": "{}", "value": 1}}
	}
	return object{"name": fmt.Sprint(alert, " after ", minutes, " minutes"), "interval": "1m", "input_series": inputs,
		"promql_expr_test": []object{{"eval_time": fmt.Sprint(minutes, "m"), "exp_samples": want,
			"expr": `count(ALERTS{alertname="` + alert + `",alertstate="firing",severity="critical"})`}}}
}

func TestIntegrationAlertsOnALostMajorityAndOnLateBackups(t *testing.T) {
	up := func(ends ...string) map[string]string {
		series := map[string]string{}
		for i, end := range ends {
			series[fmt.Sprintf(`up{job="vipkv",instance="node%d"}`, i)] = "1+0x5 " + end
		}
		return series
	}
	backup := func(age, holdLeft string) map[string]string {
		return map[string]string{`vipkv_backup_age_seconds{job="vipkv",job_name="b"}`: age,
			`vipkv_backup_hold_left_seconds{job="vipkv",job_name="b"}`: holdLeft}
	}
	daily, hourOfHold := backup("84600+60x100", "5400-60x90 0x10"), backup("0+60x100", "3600-60x60 0x40")
	frequent := backup(strings.Repeat("0 60 ", 80)+"0+60x130", "90000x290")
	promtool(t, "test", "rules", writeYAML(t, object{"rule_files": []string{absolute(t, alertsFile)}, "tests": []object{
		alertAt("VIPKVMajorityDown", 20, false, up("1x20", "1x20", "0x20")),
		alertAt("VIPKVMajorityDown", 20, true, up("1x20", "0x20", "0x20")),
		alertAt("VIPKVMajorityDown", 20, true, up("0x20", "0x20", "0x20")),
		alertAt("VIPKVClusterGone", 20, true, up("stale", "stale", "stale")),
		alertAt("VIPKVBackupOld", 45, false, daily), // 24 hours and a quarter
		alertAt("VIPKVBackupOld", 65, true, daily),
		alertAt("VIPKVBackupOld", 100, true, daily), // after the end of the hold
		alertAt("VIPKVBackupOld", 25, false, hourOfHold),
		alertAt("VIPKVBackupOld", 35, true, hourOfHold),
		alertAt("VIPKVBackupOld", 35, false, backup("0+60x40", "0x40")), // a job without a hold
		alertAt("VIPKVBackupOld", 270, false, frequent),
		alertAt("VIPKVBackupOld", 285, true, frequent),
	}}))
}
