package cluster

import (
	"context"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func checkOptions(c *gin.Context) (replication.CheckOptions, error) {
	headers, err := httpx.BoolParam(rest.Query(c), "headers")
	return replication.CheckOptions{Headers: headers}, err
}

// check is GET /cluster/check. The check goes on if the client leaves.
func (s *Service) check(c *gin.Context, o replication.CheckOptions) error {
	status, err := s.untilClosing(c, func(ctx context.Context) (replication.CheckStatus, error) { return s.Node.RunCheck(ctx, o) })
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, resultOf(status.Node, status.Report))
}

// startCheck is POST /cluster/checks.
func (s *Service) startCheck(c *gin.Context, o replication.CheckOptions) error {
	if _, err := rest.Unconditional(c); err != nil {
		return err
	}
	status, err := s.untilClosing(c, func(ctx context.Context) (replication.CheckStatus, error) { return s.Node.StartCheck(ctx, o) })
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusAccepted, checkStatusOf(status))
}

// cancelCheck is DELETE /cluster/checks.
func (s *Service) cancelCheck(c *gin.Context) error {
	if _, err := rest.Unconditional(c); err != nil {
		return err
	}
	status, err := s.untilClosing(c, s.Node.CancelCheck)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, checkStatusOf(status))
}

func checkParam(c *gin.Context) (string, error) {
	return httpx.DecodeName("check's id", c.Param("check"))
}

// awaitCheck is GET /cluster/checks/:check.
func (s *Service) awaitCheck(c *gin.Context, id string) error {
	status, err := s.untilClosing(c, func(ctx context.Context) (replication.CheckStatus, error) {
		if id == "last" {
			return s.Node.LastCheck(ctx)
		}
		return s.Node.AwaitCheck(ctx, id)
	})
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, checkStatusOf(status))
}

func checkStatusOf(s replication.CheckStatus) api.CheckStatus {
	out := api.CheckStatus{ID: s.ID, Node: s.Node, Started: s.Started.UTC(), Ended: s.Ended.UTC(), Seconds: s.Age.Seconds(),
		Pass: max(1, s.Pass), Stage: s.Stage, Done: s.Done, Total: s.Total, Headers: s.Headers}
	if s.Report != nil {
		out.Result = new(resultOf(s.Node, s.Report))
	} else if s.Error != "" {
		out.Error, out.ErrorKind = s.Error, s.ErrorKind.String()
	}
	return out
}

// untilClosing makes a call that waits for a check, and ends it when the shutdown begins.
func (s *Service) untilClosing(c *gin.Context, call func(context.Context) (replication.CheckStatus, error)) (replication.CheckStatus, error) {
	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.Closing, cancel)()
	status, err := call(ctx)
	if s.Closing.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the server is shutting down")
	}
	return status, object.WithOp(err, "check", "", "")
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
		Open: r.Open, Garbage: r.Garbage, Findings: []api.Finding{}, Truncated: len(r.Unlisted) > 0, Replicas: r.Replicas,
		AllHeaders: r.Headers == r.Chunks, NamesOnly: r.Chunks - r.Headers}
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
		f.Meaning = "A node lacks this chunk, or its file has the wrong header. Reads use the other nodes' copies or shards. Only if too few are left do they fail, with the error Corrupt."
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
			"replace it with a node on empty directories, as docs/operate/recovery.md describes. This is a bug in BucketDB: report it with this output."
	case replication.ProblemReferences:
		f.Meaning = "A chunk's reference count is wrong. If it is too high, the space is never reclaimed. If it is too low, deleting one file could delete data that another needs."
		f.Advice = "Make a backup before you delete anything that was copied or linked. This is a bug in BucketDB: report it with this output."
	case replication.ProblemNames:
		f.Meaning = "A name refers to a missing inode, an inode has no name, or a type or link count is wrong. A file or directory may be unreachable or impossible to remove; other names are not affected."
		f.Advice = "Back up what can be read. This is a bug in BucketDB: report it with this output."
	}
	return f
}
