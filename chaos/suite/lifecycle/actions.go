package lifecycle

import (
	"math/rand/v2"
	"slices"
)

// action is one kind of step.
type action struct {
	name string
	// weight is how often the action lies in the deck from which a sequence is dealt.
	weight int
	// run draws the arguments, calls the cluster, judges the answers, and updates the model. It reports whether the
	// action took effect: a write was not refused, a read found something, a range was merged.
	run func(*sequence) bool
}

// actions is the table of all actions.
func actions() []action {
	return []action{
		// keys.go, keys_read.go
		{"put", 30, (*sequence).put},
		{"delete key", 8, (*sequence).deleteKey},
		{"count", 10, (*sequence).count},
		{"count expiring", 5, (*sequence).countExpiring},
		{"delete range", 4, (*sequence).deleteRange},
		{"commit", 20, (*sequence).commit},
		{"transact", 4, (*sequence).transact},
		{"get", 10, (*sequence).get},
		{"batch get", 10, (*sequence).batchGet},
		{"scan", 12, (*sequence).scan},
		// streams.go
		{"append", 40, (*sequence).append},
		{"batch append", 10, (*sequence).batchAppend},
		{"edit", 12, (*sequence).edit},
		{"redact", 12, (*sequence).redact},
		{"truncate", 12, (*sequence).truncate},
		{"delete stream", 10, (*sequence).deleteStream},
		{"read stream", 12, (*sequence).readStream},
		{"seek", 4, (*sequence).seek},
		{"read heads", 5, (*sequence).readHeads},
		// conversations.go, conversations_read.go
		{"set members", 30, (*sequence).setMembers},
		{"send", 30, (*sequence).send},
		{"split conversation", 3, (*sequence).splitConversation},
		{"mark read", 8, (*sequence).markRead},
		{"amend", 12, (*sequence).amend},
		{"erase user", 4, (*sequence).eraseUser},
		{"list members", 4, (*sequence).listMembers},
		{"read history", 8, (*sequence).readHistory},
		{"read inbox", 8, (*sequence).readInbox},
		{"sync devices", 16, (*sequence).syncDevices},
		{"pause devices", 2, (*sequence).pauseDevices},
		// conversations_txn.go
		{"commit with conversations", 30, (*sequence).commitWithConversations},
		// private.go
		{"set state", 20, (*sequence).setState},
		{"mark thread read", 6, (*sequence).markThreadRead},
		// threads.go
		{"send with options", 30, (*sequence).sendWithOptions},
		{"filter history", 12, (*sequence).filterHistory},
		// erasures_replay.go
		{"replay erasure", 5, (*sequence).replayErasure},
		// annotations.go
		{"annotate", 30, (*sequence).annotate},
		{"annotate apart", 3, (*sequence).annotateApart},
		{"erase annotator", 1, (*sequence).eraseAnnotator},
		// online.go
		{"watch inboxes", 3, (*sequence).watchInboxes},
		{"follow inboxes", 3, (*sequence).followInboxes},
		// online_midway.go
		{"connect midway", 2, (*sequence).connectMidway},
		// imports.go
		{"import records", 14, (*sequence).importRecords},
		// retention.go
		{"retain stream", 6, (*sequence).retainStream},
		{"retain tenant", 3, (*sequence).retainTenant},
		{"sweep", 1, (*sequence).sweep},
		// ordered.go
		{"write in order", 8, (*sequence).writeInOrder},
		// retries.go
		{"retry", 14, (*sequence).retry},
		{"send again", 5, (*sequence).sendAgain},
		// watches.go, consumers.go
		{"start watch", 8, (*sequence).startWatch},
		{"continue watches", 14, (*sequence).continueWatches},
		{"follow", 2, (*sequence).follow},
		{"consume", 8, (*sequence).consume},
		{"release consumer", 1, (*sequence).releaseConsumer},
		{"consume records", 3, (*sequence).consumeRecords},
		// pushes.go
		{"follow steps", 3, (*sequence).followSteps},
		// cluster.go
		{"wait", 8, (*sequence).wait},
		{"collect garbage", 3, (*sequence).collectGarbage},
		{"set barrier", 2, (*sequence).setBarrier},
		{"release barrier", 2, (*sequence).releaseBarrier},
		{"split", 7, (*sequence).split},
		{"split stream", 4, (*sequence).splitStream},
		{"merge", 4, (*sequence).merge},
		{"restart", 1, (*sequence).restart},
		{"lose power", 2, (*sequence).losePower},
		{"outage", 1, (*sequence).outage},
		// tenants.go, quotas.go
		{"create tenant", 1, (*sequence).createTenant},
		{"list tenants", 2, (*sequence).listTenants},
		{"set history", 1, (*sequence).setHistory},
		{"suspend", 2, (*sequence).suspend},
		{"resume", 3, (*sequence).resume},
		{"replace", 2, (*sequence).replace},
		{"delete tenant", 1, (*sequence).deleteTenant},
		{"shred", 1, (*sequence).shred},
		{"set quota", 2, (*sequence).setQuota},
		{"fill quota", 1, (*sequence).fillQuota},
		// rotation.go
		{"rotate tenant keys", 3, (*sequence).rotateTenantKeys},
		{"rotate root key", 1, (*sequence).rotateRootKey},
		// interruptions.go
		{"interrupt rotation", 2, (*sequence).interruptRotation},
		{"interrupt first copy", 1, (*sequence).interruptFirstCopy},
		// backups.go, backups_full.go, backups_waiting.go, restores.go
		{"back up", 14, (*sequence).backUp},
		{"interrupt backup", 1, (*sequence).interruptBackup},
		{"long full backup", 1, (*sequence).longFullBackup},
		{"awaited full backup", 1, (*sequence).awaitedFullBackup},
		{"release hold", 1, (*sequence).releaseHold},
		{"verify backups", 2, (*sequence).verifyBackups},
		{"prune", 2, (*sequence).prune},
		{"forget", 3, (*sequence).forget},
		{"check backups", 2, (*sequence).checkBackups},
		{"digest", 8, (*sequence).digest},
		{"clone", 2, (*sequence).clone},
		{"restore", 4, (*sequence).restore},
		{"export and import", 1, (*sequence).exportAndImport},
		// access.go
		{"grant access", 3, (*sequence).grantAccess},
		{"change role", 2, (*sequence).changeRole},
		{"revoke access", 2, (*sequence).revokeAccess},
		{"check access", 2, (*sequence).checkAccess},
		// recoveries.go, sites.go
		{"rehearse recovery", 1, (*sequence).rehearseRecovery},
		{"lose majority", 1, (*sequence).loseMajority},
		{"rehearse loss", 1, (*sequence).rehearseLoss},
		{"lose cluster", 1, (*sequence).loseCluster},
		// standby.go
		{"switch sites", 1, (*sequence).switchSites},
		{"promote standby", 1, (*sequence).promoteStandby},
		// standby_mishaps.go
		{"promote after mishaps", 1, (*sequence).promoteAfterMishaps},
	}
}

// finale ends each sequence.
func finale() []action {
	return []action{
		{"last: rotations", 1, (*sequence).awaitRotations},
		{"last: tenants", 1, (*sequence).listTenants},
		{"last: content", 1, (*sequence).readAll},
		{"last: devices", 1, (*sequence).syncAll},
		{"last: backups", 1, (*sequence).checkAllBackups},
		{"last: wrong clocks", 1, (*sequence).bootWithWrongClocks},
		{"lead: work", 1, (*sequence).workUnderLead},
		{"lead: clone", 1, (*sequence).cloneUnderLead},
		{"lead: switch sites", 1, (*sequence).switchUnderLead},
		{"last: replicas", 1, (*sequence).verifyRanges},
		{"last: expiry", 1, (*sequence).expireCredential},
		{"last: crash pool", 1, (*sequence).crashPool},
		{"last: late day", 1, (*sequence).restoreLateDay},
	}
}

// deal shuffles the deck of a sequence. Each action lies in it as often as its weight says. Unless whole is true, a few
// are left out and a few are tripled, so that sequences differ in kind: one has no restart to wipe a cache, another has
// many replacements.
func deal(r *rand.Rand, whole bool) (deck []action) {
	for _, a := range actions() {
		times := []int{0, 1, 1, 1, 1, 1, 1, 3}[r.IntN(8)]
		if whole || a.weight >= 30 { // the frequent ones give the others something to work on
			times = 1
		}
		deck = append(deck, slices.Repeat([]action{a}, times*a.weight)...)
	}
	r.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	return deck
}
