package replica

import (
	"slices"

	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Job is a step that waits in a driver's queue. A driver has one queue for the Log steps of all its cores, and one for
// the Apply steps of each core. For an ApplyStep, only Token and Batch of the LogStep are set.
type Job struct {
	LogStep
	// Post passes an event to the core that returned the step.
	Post func(event func(*Core))
}

// Disk holds the driver's functions that Write.Run needs.
type Disk struct {
	// Commit applies b atomically. If sync is true, b and all earlier batches are durable when it returns. It must
	// not keep b's memory.
	Commit func(b *storage.Batch, sync bool) error
	// Install installs a range snapshot atomically. The result is durable when Install returns.
	Install func(*Install) error
	// Send passes a message to another store. It does not wait.
	Send func(*internalpb.RaftMessage)
}

// Write is a single operation on the engine: either the combined batch of one or more jobs, or the installation of one
// range snapshot.
type Write struct {
	Jobs []Job
	// Batch combines the batches of all jobs. A driver that has already written some of these batches may replace Batch
	// with the rest.
	Batch *storage.Batch
	// Sync is true if a job requires a sync.
	Sync bool
}

// Gather combines as many jobs as possible from the front of a queue into one Write. The installation of a range
// snapshot is never combined with other jobs. An installation resets the log, so it must be complete before later steps
// append to that log. If there are several jobs, Gather builds their batch in scratch, which is free again after Run.
func Gather(jobs []Job, scratch *storage.Batch) Write {
	if n := slices.IndexFunc(jobs, func(j Job) bool { return j.Install != nil }); n >= 0 {
		jobs = jobs[:max(n, 1)]
	}
	if len(jobs) == 1 {
		return Write{Jobs: jobs, Batch: &jobs[0].Batch, Sync: jobs[0].Sync}
	}
	scratch.Reset()
	w := Write{Jobs: jobs, Batch: scratch}
	for i := range jobs {
		scratch.Append(&jobs[i].Batch)
		w.Sync = w.Sync || jobs[i].Sync
	}
	return w
}

// Run carries out the write. Only then does it send the messages that depend on the write, and post Core.Done to the
// cores. After an error it does neither, and the driver must carry out no later write.
func (w *Write) Run(d *Disk) error {
	var err error
	if in := w.Jobs[0].Install; in != nil {
		err = d.Install(in)
	} else if w.Batch.SizeBytes() > 0 || w.Sync {
		err = d.Commit(w.Batch, w.Sync)
	}
	if err != nil {
		return err
	}
	for i := range w.Jobs {
		j := &w.Jobs[i]
		for _, m := range j.After {
			d.Send(m)
		}
		token, batch := j.Token, j.Batch
		j.Post(func(c *Core) {
			c.Done(token)
			c.spares.put(batch)
		})
	}
	return nil
}

// The limits of spareBatches.
const (
	spareBatchesMax    = 8
	spareBatchBytesMax = 128 << 10
)

// spareBatches keeps the memory of written batches for the next steps.
type spareBatches []storage.Batch

func (s *spareBatches) put(b storage.Batch) {
	if room := cap(b.Bytes()); room > 0 && room <= spareBatchBytesMax && len(*s) < spareBatchesMax {
		b.Reset()
		*s = append(*s, b)
	}
}

// take returns an empty batch.
func (s *spareBatches) take() (b storage.Batch) {
	if n := len(*s); n > 0 {
		b, (*s)[n-1], *s = (*s)[n-1], storage.Batch{}, (*s)[:n-1]
	}
	return b
}
