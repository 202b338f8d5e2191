package check

import (
	"fmt"
)

// ProblemKind classifies a violated invariant by its effect on data. The list is append-only.
type ProblemKind uint8

// The kinds of problems, most severe first, except for later additions.
const (
	ProblemMissing    ProblemKind = iota // a recorded chunk has no file
	ProblemReferences                    // a chunk's reference count is wrong
	ProblemNames                         // names, inodes and link counts disagree
	ProblemStray                         // an orphan chunk: a file that no record refers to
	ProblemUnchecked                     // a node did not respond, so its chunks or replicas were not checked
	ProblemLocks                         // a file's locks are inconsistent
	ProblemUsage                         // a bucket's recorded usage differs from the sum of its inodes
	ProblemSnapshots                     // what a partition keeps for snapshots is inconsistent
	ProblemReplicas                      // a partition's replicas have different records

	problemKinds
)

// String returns the kind's name on the wire.
func (k ProblemKind) String() string {
	switch k {
	case ProblemMissing:
		return "missing-data"
	case ProblemReferences:
		return "references"
	case ProblemNames:
		return "names"
	case ProblemStray:
		return "stray-data"
	case ProblemUnchecked:
		return "not-checked"
	case ProblemLocks:
		return "locks"
	case ProblemUsage:
		return "usage"
	case ProblemSnapshots:
		return "snapshots"
	case ProblemReplicas:
		return "replicas"
	}
	return fmt.Sprintf("ProblemKind(%d)", uint8(k))
}

// ProblemKinds returns all kinds in order.
func ProblemKinds() []ProblemKind {
	list := make([]ProblemKind, problemKinds)
	for k := range list {
		list[k] = ProblemKind(k)
	}
	return list
}

// Problem is one violation of an invariant.
type Problem struct {
	Kind ProblemKind
	Text string // a human-readable description
}

func (p Problem) String() string { return p.Kind.String() + ": " + p.Text }

// Report is the result of Check.
type Report struct {
	// The numbers of records examined. Chunks counts the records in the owner partitions.
	Inodes, Dentries, Extents, Chunks int
	// Headers counts the chunks whose headers were compared with their records, on all replica nodes
	// that responded. Of the others, only the names of the files were compared.
	Headers int
	// Open counts transactions in progress, and Garbage the items awaiting reclamation. Neither is
	// a fault, but when both are zero every count must be exact.
	Open, Garbage int
	// Replicas counts the replicas that were compared with others of their partition.
	Replicas int
	// Damaged names up to MaxProblems files with data of which too few copies or shards are left.
	Damaged []string
	// Problems lists at most MaxProblems of each kind, sorted by kind and text.
	Problems []Problem
	// Unlisted counts the omitted problems of each kind that has any. Which problems are listed is
	// arbitrary.
	Unlisted map[ProblemKind]int
}

// Truncated reports whether problems of a kind were omitted.
func (r *Report) Truncated(k ProblemKind) bool { return r.Unlisted[k] > 0 }

// MaxProblems is how many problems of one kind a report lists.
const MaxProblems = 1000
