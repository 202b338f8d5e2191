package recount

import (
	"context"
	"encoding/json"
	"strconv"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The attributes of the root directory. They are two, so that a former leader's late progress cannot
// undo the end.
const (
	progressAttr = "bucketdb.recount"
	endedAttr    = "bucketdb.recounted" // the last era whose recount has ended, in decimal
)

// stage is the work that the recount is at.
type stage int

const (
	placingDirectories stage = iota
	raisingCounts
	relabeling
)

// progress is stored as JSON.
type progress struct {
	Era   uint64 `json:"era"`
	Stage stage  `json:"stage,omitempty"`
	// Overdue means that the nodes no longer wait for the directories, although they are not placed.
	Overdue bool  `json:"overdue,omitempty"`
	Next    int   `json:"next"` // the buckets before it have no deficit
	Raised  int64 `json:"raised"`
}

type state struct {
	progress
	due bool
}

// stateOf takes an attribute that is missing or unreadable for a recount that has yet to begin.
func stateOf(root *object.Inode, era uint64) (s state) {
	if json.Unmarshal(root.Xattrs[types.ReservedAttr(progressAttr)], &s.progress) != nil || s.Era != era {
		s.progress = progress{Era: era}
	}
	ended, err := strconv.ParseUint(string(root.Xattrs[types.ReservedAttr(endedAttr)]), 10, 64)
	s.due = era > 0 && (err != nil || ended < era)
	return s
}

// localState reads this node's replica of the control group. Until that has the registration of this
// process, it may be from before a recovery, and the state is not known.
func (svc *Service) localState() (s state, known bool) {
	r := svc.Coord.Partitions()[object.Control].Local()
	if r == nil {
		return s, false
	}
	err := txn.InLocalView(svc.Background.Context(), r, func(v *namespace.View) error {
		cluster, err := v.Control()
		if err != nil {
			return err
		}
		self := cluster.Node(control.NodeID(svc.Cluster.NodeID))
		if self == nil || object.IncarnationID(self.Incarnation) != svc.Cluster.Incarnation {
			return nil
		}
		root, err := v.Inode(object.RootInode)
		if err != nil {
			return err
		}
		applied := r.Machine.Applied()
		s, known = stateOf(root, recovery.Era(applied)), applied > 0 // 0: the replica is being replaced
		return nil
	})
	return s, known && err == nil
}

func (svc *Service) saveProgress(ctx context.Context, p progress) error {
	value, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return svc.setAttr(ctx, progressAttr, value)
}

func (svc *Service) saveEnd(ctx context.Context, era uint64) error {
	return svc.setAttr(ctx, endedAttr, strconv.AppendUint(nil, era, 10))
}

func (svc *Service) setAttr(ctx context.Context, attr string, value []byte) error {
	_, err := svc.Coord.Apply(ctx, object.Control,
		&namespace.Command{SetXattr: &namespace.SetXattr{Inode: object.RootInode, Name: types.ReservedAttr(attr), Value: value}})
	return err
}
