package protect_test

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// These tests follow "A lost majority" in docs/operate/recovery.md.

// recoverSource leaves the source with its first node. If ahead, the target has a change that this node lacks.
func recoverSource(source, target *site, ahead bool) {
	source.store(bucket, "kept")
	target.awaitStored(bucket, "kept")
	source.awaitSent()
	survivor := source.Nodes[0]
	if ahead {
		Must(source.t, survivor.Stop())
		source.store(bucket, "lost")
		target.awaitStored(bucket, "lost")
	}
	source.Recover(survivor)
	source.awaitFailure("a recovery") // the error names this as a possible cause
}

func forBothRecoveries(t *testing.T, run func(t *testing.T, ahead bool)) {
	for _, ahead := range []bool{false, true} {
		t.Run(fmt.Sprint("ahead=", ahead), func(t *testing.T) { sim.Run(t, func(t *testing.T) { run(t, ahead) }) })
	}
}

func TestMirrorOfARecoveredSourceResumesUnlessTheTargetIsAhead(t *testing.T) {
	forBothRecoveries(t, func(t *testing.T, ahead bool) {
		source, target := newPair(t, simcluster.Options{Nodes: 3})
		source.addMirror()
		recoverSource(source, target, ahead)
		target.promote()
		target.demote()
		source.store(bucket, "later")
		if ahead {
			source.awaitFailure("never sent")
			Must(t, checkStored(t, target.admin, bucket, "lost"))
		} else {
			target.awaitStored(bucket, "later")
		}
	})
}

func TestSiteAcceptsARecoveredSourceAndKeepsWhatThatHasLost(t *testing.T) {
	forBothRecoveries(t, func(t *testing.T, ahead bool) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 3})
		Must(t, source.sendAll())
		recoverSource(source, target, ahead)
		Must(t, target.admin.ChangeSite(t.Context(), api.SiteChange{Accept: new(terms())}))
		source.store(bucket, "later")
		target.awaitStored(bucket, "later")
		switch kept := target.deletedBuckets(); {
		case ahead && len(kept) == 1:
			Must(t, checkStored(t, target.admin, kept[0], "lost"))
		case ahead || len(kept) > 0:
			t.Errorf("the second site keeps the deleted buckets %q", kept)
		}
	})
}
