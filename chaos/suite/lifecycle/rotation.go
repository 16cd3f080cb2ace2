package lifecycle

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/restore"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// rotateTenantKeys begins a rotation, and in half of the draws leaves it running beside the next steps.
func (s *sequence) rotateTenantKeys() bool {
	t := s.drawActive()
	s.logf("%v", t)
	_, err := s.admin.RotateTenantKeys(s.ctx, t.name, "")
	s.must(err)
	if t.rotated = true; s.oneIn(2) {
		s.awaitRotation(t)
	}
	return true
}

// awaitRotations waits for the rotations of all active tenants.
func (s *sequence) awaitRotations() bool {
	for _, t := range s.inPhase(active) {
		s.awaitRotation(t)
	}
	return true
}

// awaitRotation waits until a tenant has only its newest key. No hold, and no state of a stream, may delay that.
func (s *sequence) awaitRotation(t *tenant) {
	s.await(patience, "the rotation of "+t.String(), func() error {
		info, err := s.admin.TenantKeys(s.ctx, t.name)
		s.must(err)
		return unless(info.Rotation == nil && len(info.DataKeys) == 1, info)
	})
	s.compare(t)
}

// keyfiles are the copies of the keyfile that the operator keeps.
type keyfiles struct {
	all     string    // the path of a file with each root key that the cluster has had
	retired []keyfile // the oldest first
}

// keyfile is the cluster's keyfile from before a rotation.
type keyfile struct {
	path  string
	key   string // the id of its only root key
	until uint64 // when the rotation began
}

func (s *sequence) openKeyfiles() {
	s.keyfiles.all = filepath.Join(s.cfg.Dir, "all-keys")
	s.copyFile(s.keyfiles.all, s.cluster.Keyfile())
}

func (s *sequence) copyFile(to, from string) {
	content, err := os.ReadFile(from)
	s.must(err)
	s.must(os.WriteFile(to, content, 0o600))
}

func (s *sequence) loadKeyfile(path string) *encryption.Keyfile {
	k, err := encryption.LoadKeyfile(path)
	s.must(err)
	return k
}

// rotateRootKey follows the manual: add a key, restart, activate it, wait, back up, remove the old key, restart. A hasty
// operator does not wait for the backups.
func (s *sequence) rotateRootKey() bool {
	old := keyfile{filepath.Join(s.cfg.Dir, s.unique("keyfile")), s.loadKeyfile(s.cluster.Keyfile()).Active().ID, s.now()}
	s.copyFile(old.path, s.cluster.Keyfile())
	added, err := encryption.AddRootKey(s.keyfiles.all)
	s.must(err)
	s.logf("from %s to %s", old.key, added.ID)
	s.installKeyfile()
	s.must(s.admin.ActivateRootKey(s.ctx, added.ID))
	hasty := s.oneIn(3)
	s.await(patience, "the end of the old key", func() error {
		keys, err := s.admin.ListRootKeys(s.ctx)
		s.must(err)
		k := keys[slices.IndexFunc(keys, func(k *vipkvpb.RootKeyInfo) bool { return k.Id == old.key })]
		if hasty && len(k.NeededByBackups) > 0 {
			return nil
		}
		for _, d := range s.destinations {
			if slices.Contains(k.NeededByBackups, d.name) && !s.backUpTo(d) {
				s.release(d)
			}
		}
		return unless(k.State == vipkvpb.RootKeyState_ROOT_KEY_STATE_UNUSED, keys)
	})
	s.keyfiles.retired = append(s.keyfiles.retired, old)
	s.installKeyfile()
	if !hasty {
		s.openNewestBackups()
	}
	return s.readAll()
}

// openNewestBackups reads the newest backup of each tenant that a job holds, with only the cluster's present keyfile.
func (s *sequence) openNewestBackups() {
	for _, d := range s.destinations {
		b := restore.Backup{Archive: d.archive, Keys: s.loadKeyfile(s.cluster.Keyfile()), SkipLaterRuns: true}
		for _, t := range filter(s.tenants, func(t *tenant) bool { return d.held[t] && d.includes(t) }) {
			s.logf("open the newest backup of %v in %s", t, d.name)
			stored, chain, err := s.catalog(d).Find(s.ctx, t.domainText(), 0)
			s.must(err)
			from, err := restore.FromBackup(s.ctx, b, stored, chain, 0)
			s.must(err)
			s.must(from.Copy(s.ctx, restore.NewDigest()))
			from.Close()
		}
	}
}

// installKeyfile gives the nodes all keys but the retired ones, and restarts them one after the other.
func (s *sequence) installKeyfile() {
	s.copyFile(s.cluster.Keyfile(), s.keyfiles.all)
	for _, k := range s.keyfiles.retired {
		s.must(encryption.RemoveRootKey(s.cluster.Keyfile(), k.key))
	}
	for n := range s.cluster.Len() {
		s.restartNode(n + 1)
	}
}
