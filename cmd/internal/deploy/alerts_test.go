package deploy

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

func TestAlertsOfTheChartAreCurrent(t *testing.T) {
	original, err1 := os.ReadFile("../../../deploy/prometheus/alerts.yml")
	copied, err2 := os.ReadFile("../../../deploy/helm/vipkv/files/alerts.yml")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(original, copied) {
		t.Error("the chart has other alert rules than deploy/prometheus: run make chart-alerts")
	}
}
