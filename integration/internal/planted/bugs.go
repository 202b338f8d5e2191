package main

// bug is what some edits make of the product.
type bug struct {
	name  string
	edits []edit
	// symptom matches the finding that the bug must cause.
	symptom string
}

// edit replaces a piece of a file, which must occur once. In the new text, PLANTED is true only in the
// runs that look for its bug, so that one build serves for all.
type edit struct{ file, old, new string }

const (
	misfit     = "no order of the calls|not among the versions"
	noProgress = "a call has failed|no progress|fails for good"
)

var bugs = []bug{
	{"an acknowledgement before the sync", []edit{{"replication/internal/wal/commit.go",
		"if err := l.active.file.Sync(opAppendSync); err != nil {",
		"if PLANTED {\ngo l.active.file.Sync(opAppendSync)\n} else if err := l.active.file.Sync(opAppendSync); err != nil {"}},
		// A node does not start if a power cut has damaged a part of its log that it took for synced.
		misfit + "|has not started|does not start|" + noProgress},
	{"a lease that is too long", []edit{{"replication/internal/group/lease.go",
		"cmp.Or(g.cfg.leaseLength, leaseFor)", "cmp.Or(g.cfg.leaseLength, leaseFor)\nif PLANTED {\ng.lease.length = 4 * time.Second\n}"}},
		"no order of the calls"},
	{"a chunk released too early", []edit{{"replication/namespace/extents.go",
		"if rec.Refs > 1 {\n\t\trec.Refs--", "if rec.Refs > 2 || rec.Refs > 1 && !PLANTED {\n\t\trec.Refs--"}},
		"Kind:(missing-data|references)|is missing on all|deficit indexes"},

	{"an unconditional queued step", []edit{{"replication/namespace/call.go",
		"case !r.changedByOthers(a, c.Seen, within):", "case PLANTED || !r.changedByOthers(a, c.Seen, within):"}},
		misfit},
	{"a change of attributes refuses a queued write", []edit{{"replication/namespace/trail.go",
		"return within == nil || item.written", "return PLANTED || within == nil || item.written"}},
		"a write is refused although"},
	{"queued removals sent after a refusal", []edit{{"fs/internal/queue/fail.go",
		"!(s.Destroys && isBound) &&", "(PLANTED || !(s.Destroys && isBound)) &&"}},
		"has destroyed data after a refusal|(" + misfit + ").*-writeback "},
	{"a destructive call that ignores a refusal", []edit{{"fs/internal/queue/wait.go",
		"if !q.Losses.allows(d, before) {", "if !PLANTED && !q.Losses.allows(d, before) {"}},
		"has destroyed data after a refusal|(" + misfit + ").*-writeback "},
	{"a loss reported to the wrong fsync", []edit{{"fs/internal/queue/losses.go",
		"default:\n\t\t\tcontinue", "case PLANTED:\nflag = &call.FileSeen\ndefault:\ncontinue"}},
		"an fsync reports the loss of an unrelated call"},

	{"a leader with a closed peer port stays", []edit{{"replication/internal/cluster/faults/verdict.go",
		"var well []string", "if PLANTED {\nreturn nil\n}\nvar well []string"}},
		noProgress},
	{"an outage costs a mount its locks", []edit{{"fs/internal/session/unsure.go",
		"if len(locked) == 0 {\n\t\tthen := s.replace(l, false)", "if len(locked) == 0 || PLANTED {\nthen := s.replace(l, len(locked) > 0)"}},
		"has lost its locks although"},
	{"a session ends with its lease", []edit{{"replication/internal/mounts/locks/renewals.go",
		"silent && (!mayLapse ||", "silent && (PLANTED || !mayLapse ||"}},
		"nobody has asked for is lost"},
	{"a restore gives all directories one mode", []edit{{"replication/internal/protect/snapshots/restore_dir.go",
		"want := *src\n", "want := *src\nif PLANTED {\nwant.Mode = 0o755\n}\n"}},
		"has the mode 755"},
	{"a failback loses versions", []edit{{"replication/internal/protect/mirror/settle.go",
		"if s.note.Demoted != nil && !s.note.Versioned {", "if s.note.Demoted != nil && !s.note.Versioned && !PLANTED {"}},
		"lost what its mirror does not carry"},
	{"a failback loses SSE-C objects", []edit{{"replication/internal/protect/mirror/settle.go",
		"if outcomes[i].unnamed && s.isOwnCustomerKey(p.Old) {", "if outcomes[i].unnamed && s.isOwnCustomerKey(p.Old) && !PLANTED {"}},
		"lost what its mirror does not carry"},
	{"a mirror sticks on a point that fits", []edit{
		{"replication/internal/bucket/quota/quota.go", "g.Exempt || txn.IsMirror(ctx) {", "g.Exempt || txn.IsMirror(ctx) && !PLANTED {"},
		{"replication/internal/protect/mirror/setback.go",
			"m *record) (bool, error) {", "m *record) (bool, error) {\nif PLANTED {\nreturn false, nil\n}"}},
		"a mirror does not catch up"},
}
