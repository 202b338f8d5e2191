package simcluster

import (
	"cmp"
	"fmt"

	"github.com/skshohagmiah/bucketdb/internal/inject"
)

// recordKinds names the first letters of the keys in replication/namespace/keys.go.
var recordKinds = map[byte]string{
	'd': "dentries", 'i': "inodes", 'n': "inline contents", 'e': "extents", 'y': "retired extents",
	'o': "garbage", 'c': "chunks", 'f': "foreign chunks", 'r': "released chunks", 'u': "refused uploads",
	'g': "staged contents", 't': "transactions", 'k': "transaction outcomes", 'w': "transaction watermarks",
	's': "stored results", 'S': "sessions", 'm': "multipart uploads", 'q': "parts", 'E': "epochs",
	'R': "directory renames", 'x': "files to re-encode", 'W': "directories to re-encode", 'l': "locks",
	'L': "lock owners", 'j': "client leases", 'U': "usage", 'V': "settings epochs", 'I': "deficit indexes", 'F': "removal slots",
	'b': "outboxes", 'p': "outbox events", 'v': "debounced files", 'Q': "quota ledgers and grants",
	'A': "quota shares", 'M': "label marks", 'N': "relabelings", 'B': "snapshot catalogs", 'T': "snapshots",
	'K': "snapshot covers", 'G': "snapshot cuts", 'D': "dropped snapshots", 'h': "history",
	'z': "history of snapshots", 'O': "mirrors", 'P': "path dependents", 'Y': "split directories",
	'X': "recent names", 'H': "nameless files", 'a': "parked references",
}

// controlKinds names those of replication/control, which take precedence in the control group.
var controlKinds = map[byte]string{
	'N': "nodes", 'M': "cluster map", 'Z': "cluster settings", 'A': "users and keys", 'F': "protocol floor",
	'C': "encryption settings", 'V': "versioning settings", 'J': "read-only buckets", 'H': "webhooks",
	'Q': "quotas",
}

func (n *Node) stores() (inject.Stores, error) {
	if n.Store() == nil {
		return nil, fmt.Errorf("%s has not started", n.Name)
	}
	return n.run.stores, nil
}

// Chunks returns the number of chunks and shards on the disks of a running node.
func (n *Node) Chunks() (int, error) {
	s, err := n.stores()
	if err != nil {
		return 0, err
	}
	return s.CountChunks(n.cluster.t.Context())
}

// Records returns the number of records of each kind in the replicas of a running node. The kinds
// in the control group start with "control: ".
func (n *Node) Records() (map[string]int, error) {
	s, err := n.stores()
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	return counts, s.EachKey(func(control bool, key []byte) {
		kind := cmp.Or(recordKinds[key[0]], fmt.Sprintf("key %q", key[0]))
		if control {
			kind = "control: " + cmp.Or(controlKinds[key[0]], kind)
		} else if key[0] == 'A' && len(key) == 3 { // the last share that was forgotten, which stays
			kind = "quota share watermarks"
		}
		counts[kind]++
	})
}

// WatchProposals has a running node pass each entry that it proposes to a function, until it stops.
func (n *Node) WatchProposals(see func(entry []byte)) {
	s, err := n.stores()
	n.cluster.must(err)
	s.WatchProposals(see)
}
