package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (a *answers) ListBackups(context.Context) (*vipkvpb.ListBackupsResponse, error) {
	return &vipkvpb.ListBackupsResponse{Jobs: []*vipkvpb.BackupJob{{Name: "never-completed"}}}, nil
}

func TestAdviceForADownNodeFitsTheCluster(t *testing.T) {
	down := problem.New(problem.NodeDown, 2, "node 2 is down")
	demo := Cluster{StartCommand: func(node uint64) string { return fmt.Sprint("demo start ", node) }}
	if p := demo.adapt(down, 2); p.Command != "demo start 2" || !strings.Contains(p.Remedy, "let a new node join") {
		t.Errorf("without a spare node: %v", p)
	}
	if p := (Cluster{}).adapt(down, 3); p.Command != problem.StartCommand || p.Remedy != down.Remedy {
		t.Errorf("with a spare node: %v", p)
	}
}

func TestAClusterWithoutABackupGetsANote(t *testing.T) {
	r := NewReport()
	must(t, r.checkBackups(t.Context(), &answers{}))
	if len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "no backup") || len(r.Findings) != 0 {
		t.Errorf("got %+v", r)
	}
}
