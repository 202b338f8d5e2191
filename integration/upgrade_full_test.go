//go:build full

package integration

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has the tests that run a release before the latest. `make full` runs the tests named
// TestOlderRelease… as a part of their own.

func TestOlderRelease1DataOpensWhole(t *testing.T) { verifyReleasedData(t, baseAt(released.First)) }
func TestOlderRelease2DataOpensWhole(t *testing.T) { verifyReleasedData(t, baseAt(released.Second)) }
func TestOlderRelease3DataOpensWhole(t *testing.T) { verifyReleasedData(t, baseAt(released.Third)) }
func TestOlderRelease4DataOpensWhole(t *testing.T) { verifyReleasedData(t, baseAt(released.Fourth)) }

func TestOlderReleaseHeldDataOpensWhole(t *testing.T) {
	verifyReleasedData(t, heldBase(released.Latest))
}

func TestOlderRelease3SplitDirectoryOpensWhole(t *testing.T) {
	verifyReleasedSplitDirectory(t, baseAt(released.Third))
}

// Two of three nodes run this build for a while, and so have a majority.
func TestOlderReleaseTakesBackNodesThatWereRolled(t *testing.T) {
	for _, release := range released.All()[:len(released.All())-1] {
		t.Run(release.Name(), func(t *testing.T) {
			s := unpackKilledStore(t, release, 3)
			s.launch(t, bin(t))
			wantNotServing(t, s.alive()[0], "node n3 last ran")
			s.kill(t)
			s.launch(t, releasedBinary(t, release))
			s.awaitReady(t)
			s.verifyObjects(t)
			bucketFixture(&gateStore{rest: client(t, s.alive()[1], api.ClientOptions{})}, killedBucket).put(t, "returned", killedContent(""))
			check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
				return client(t, s.alive()[0], api.ClientOptions{}).RemoveNode(t.Context(), "n3")
			}))
			verifyInvariants(t, s.alive())
		})
	}
}
