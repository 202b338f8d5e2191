package protect_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestInterruptedVerificationContinuesFromItsKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, _ := newPair(t, simcluster.Options{Nodes: 1})
		keys := []string{"0/", "1/", "2/"}
		for i := range 300 {
			keys = append(keys, fmt.Sprintf("%d/%03d ü", i/100, i))
			source.put(keys[len(keys)-1], []byte("x"))
		}
		slices.Sort(keys)
		source.addMirror()
		source.awaitSent()

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stopped, err := source.node().VerifyMirror(ctx, bucket, func(line api.MirrorCheck) {
			if line.Bytes > 0 {
				cancel()
			}
		})
		at := slices.Index(keys, string(stopped.Next))
		if err == nil || at < 200 || at > 270 { // one request compares the content of 256 files
			t.Fatalf("it has stopped at %q: %v", stopped.Next, err)
		}
		rest, err := source.admin.VerifyMirrorFrom(t.Context(), bucket, string(stopped.Next), nil)
		Must(t, err)
		if rest.Files != int64(len(keys)-at) || rest.Differences != 0 || rest.Next != "" {
			t.Errorf("the rest is %+v, want %d files", rest, len(keys)-at)
		}
	})
}
