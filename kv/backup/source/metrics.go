package source

import (
	"cmp"
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/proto/wait"
)

// refreshEvery is how often a node reads the jobs for its metrics.
const refreshEvery = 15 * time.Second

// Run keeps the metrics current until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	for (wait.Real{}).Sleep(ctx, refreshEvery) == nil {
		if s.cfg.ClusterVersion.Open(version.Backups) {
			s.refresh(ctx)
		}
	}
	return nil
}

func (s *Service) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refreshEvery)
	defer cancel()
	_, _ = s.listJobs(ctx) // after a failure the ages keep growing, which is what an alert needs
}

func ageDesc() *prometheus.Desc {
	return prometheus.NewDesc("vipkv_backup_age_seconds",
		"Age of the newest moment to which all tenants of a backup job can be restored. Before its first complete run, the age of the job.",
		[]string{"job_name"}, nil)
}

func holdLeftDesc() *prometheus.Desc {
	return prometheus.NewDesc("vipkv_backup_hold_left_seconds",
		"Time until the hold of a backup job ends, unless the job runs. After that, its point-in-time restore has a gap.",
		[]string{"job_name"}, nil)
}

func fullAgeDesc() *prometheus.Desc {
	return prometheus.NewDesc("vipkv_backup_unfinished_seconds",
		"Time since the oldest unfinished full backup of a backup job was first begun; 0 if there is none.",
		[]string{"job_name"}, nil)
}

// Describe implements prometheus.Collector.
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	out <- ageDesc()
	out <- holdLeftDesc()
	out <- fullAgeDesc()
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	jobs := s.seen.Load()
	if jobs == nil {
		return
	}
	for _, job := range *jobs {
		ageMs := max(s.cfg.NowMs()-cmp.Or(job.RestorableMs, job.CreatedMs), 0)
		out <- prometheus.MustNewConstMetric(ageDesc(), prometheus.GaugeValue, float64(ageMs)/1000, job.Name)
		leftMs := max(job.HoldExpiresMs-s.cfg.NowMs(), 0)
		out <- prometheus.MustNewConstMetric(holdLeftDesc(), prometheus.GaugeValue, float64(leftMs)/1000, job.Name)
		var dueMs int64
		for _, u := range job.Unfinished {
			dueMs = max(dueMs, s.cfg.NowMs()-proto.Timestamp(u.DueSince).Physical())
		}
		out <- prometheus.MustNewConstMetric(fullAgeDesc(), prometheus.GaugeValue, float64(dueMs)/1000, job.Name)
	}
}
