package cluster

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	checkPasses = 3                      // a real problem shows in each
	checkPause  = 300 * time.Millisecond // between two passes
	checkTime   = 30 * time.Minute       // for all of them
)

// check is GET /cluster/check. One runs at a time, because it takes 64 MiB and loads the disks.
func (s *Service) check(c *gin.Context) error {
	if !s.checking.CompareAndSwap(false, true) {
		return object.Errorf(object.KindBusy, "another check of this node is running")
	}
	defer s.checking.Store(false)
	ctx, cancel := context.WithTimeout(c.Request.Context(), checkTime)
	defer cancel()
	defer context.AfterFunc(s.Closing, cancel)()
	r, err := persistentProblems(ctx, s.Node.Check, checkPause)
	if s.Closing.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the server is shutting down")
	}
	if err != nil {
		return object.WithOp(err, "check", "", "")
	}
	st, err := s.Node.Status(ctx)
	if err != nil {
		return object.WithOp(err, "check", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, resultOf(st.Node, r))
}

// persistentProblems reports only the problems that every pass finds. A concurrent change can look
// like a problem once, because partitions are read in turn; damage shows every time.
func persistentProblems(ctx context.Context, check func(context.Context) (*replication.CheckReport, error), pause time.Duration) (*replication.CheckReport, error) {
	var last *replication.CheckReport
	for n := 1; ; n++ {
		r, err := check(ctx)
		if err != nil {
			return nil, err
		}
		if n > 1 {
			r.Problems = inBoth(last, r)
		}
		if n == checkPasses || len(r.Problems) == 0 {
			return r, nil
		}
		last = r
		if err := wait.Sleep(ctx, pause); err != nil {
			return nil, err
		}
	}
}

// inBoth returns the problems in both reports, and all current ones of a truncated kind.
//
// Replicas are compared at one index, so a single pass proves a difference. A pass that did not reach
// a node clears none of its chunks: what the other pass says about chunks then stands.
func inBoth(before, now *replication.CheckReport) []replication.Problem {
	had := make(map[replication.Problem]bool, len(before.Problems))
	for _, p := range before.Problems {
		had[withoutCause(p)] = true
	}
	wasIncomplete, wasMissing := len(ofKind(before, replication.ProblemUnchecked)) > 0, len(ofKind(before, replication.ProblemMissing)) > 0
	problems := slices.DeleteFunc(slices.Clone(now.Problems), func(p replication.Problem) bool {
		switch {
		case p.Kind == replication.ProblemReplicas, p.Kind == replication.ProblemMissing && wasIncomplete:
			return false
		case p.Kind == replication.ProblemUnchecked:
			return !wasIncomplete && !wasMissing
		}
		return !had[withoutCause(p)] && !before.Truncated(p.Kind) && !now.Truncated(p.Kind)
	})
	if len(ofKind(now, replication.ProblemReplicas)) == 0 {
		problems = append(problems, ofKind(before, replication.ProblemReplicas)...)
	}
	return problems
}

// withoutCause drops the error from the text of a missing chunk, since it can differ between passes.
func withoutCause(p replication.Problem) replication.Problem {
	if p.Kind == replication.ProblemMissing {
		p.Text, _, _ = strings.Cut(p.Text, " (")
	}
	return p
}

func ofKind(r *replication.CheckReport, kind replication.ProblemKind) []replication.Problem {
	return slices.DeleteFunc(slices.Clone(r.Problems), func(p replication.Problem) bool { return p.Kind != kind })
}

// isFault reports whether a problem violates an invariant. An orphan chunk does not: a crash leaves
// some, and the audit deletes them.
func isFault(p replication.Problem) bool { return p.Kind != replication.ProblemStray }

// resultOf groups a report's problems by kind.
func resultOf(node string, r *replication.CheckReport) api.CheckResult {
	out := api.CheckResult{Node: node, OK: !slices.ContainsFunc(r.Problems, isFault), Inodes: r.Inodes, Dentries: r.Dentries, Extents: r.Extents, Chunks: r.Chunks,
		Open: r.Open, Garbage: r.Garbage, Findings: []api.Finding{}, Truncated: len(r.Unlisted) > 0, Replicas: r.Replicas, Uncompared: r.Uncompared}
	for _, kind := range replication.ProblemKinds() {
		f := finding(kind)
		f.Truncated, f.Unlisted = r.Truncated(kind), r.Unlisted[kind]
		for _, p := range ofKind(r, kind) {
			f.Problems = append(f.Problems, p.Text)
		}
		if kind == replication.ProblemMissing && len(f.Problems) > 0 {
			out.Damaged = r.Damaged
		}
		if len(f.Problems) > 0 {
			out.Findings = append(out.Findings, f)
		}
	}
	return out
}

// finding says what a kind of problem means and what to do about it.
func finding(kind replication.ProblemKind) api.Finding {
	f := api.Finding{Kind: kind.String()}
	switch kind {
	case replication.ProblemMissing:
		f.Meaning = "A node lacks this chunk. Reads use the other nodes' copies or shards. Only if too few are left do they fail, with the error Corrupt."
		f.Advice = "While 'bucketdb cluster status' shows a fault or copies that are being repaired, wait for that to end and check again. " +
			"Check with 'bucketdb disk list' that no disk is missing. Look in quarantine/ under the storage paths for a " +
			"damaged copy. Otherwise restore the damaged files from a backup, or upload them again. A lost chunk is reported until " +
			"the noncurrent versions and the snapshots that have it are deleted too."
	case replication.ProblemStray:
		f.Meaning = "An orphan chunk is using space. No data is affected."
		f.Advice = "Nothing: the node audits its chunks at startup and every hour, and deletes orphans. Report it if it is still there after two hours. Do not delete files by hand."
	case replication.ProblemUnchecked:
		f.Meaning = "A node did not respond, so its copies, shards or replicas were not checked. Data is not necessarily affected: problems on the other nodes are listed separately."
		f.Advice = "Make sure that the node is running and reachable from the node that ran the check, then check again."
	case replication.ProblemLocks:
		f.Meaning = "The records of a file's locks are inconsistent. Two programs may hold the same lock, or none may be able to get it; stored data is not affected."
		f.Advice = "Stop the programs that lock this file and unmount their mounts, which releases the locks. This is a bug in BucketDB: report it with this output."
	case replication.ProblemUsage:
		f.Meaning = "A bucket's recorded usage differs from the sum of its files and directories. Its quota, if it has one, is enforced too early or too late; no data is affected."
		f.Advice = "Raise the quota if it blocks writes. This is a bug in BucketDB: report it with this output."
	case replication.ProblemSnapshots:
		f.Meaning = "What a partition keeps for snapshots is inconsistent. A snapshot may lack files or show a wrong size, or space is never freed; the buckets themselves are not affected."
		f.Advice = "Take a new snapshot, and do not rely on the older ones. This is a bug in BucketDB: report it with this output."
	case replication.ProblemReplicas:
		f.Meaning = "The replicas of a partition hold different metadata after the same log entries. Clients may see different files, depending on which node leads the partition."
		f.Advice = "Do not finish an open upgrade: hold it with 'bucketdb cluster upgrade hold'. Stop the node that differs, keep a copy of its metadata directory, and " +
			"replace it with a node on empty directories, as docs/recovery.md describes. This is a bug in BucketDB: report it with this output."
	case replication.ProblemReferences:
		f.Meaning = "A chunk's reference count is wrong. If it is too high, the space is never reclaimed. If it is too low, deleting one file could delete data that another needs."
		f.Advice = "Make a backup before you delete anything that was copied or linked. This is a bug in BucketDB: report it with this output."
	case replication.ProblemNames:
		f.Meaning = "A name refers to a missing inode, an inode has no name, or a type or link count is wrong. A file or directory may be unreachable or impossible to remove; other names are not affected."
		f.Advice = "Back up what can be read. This is a bug in BucketDB: report it with this output."
	}
	return f
}
