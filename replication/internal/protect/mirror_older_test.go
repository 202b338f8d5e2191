package protect_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/testhook"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file is about mirrors with clusters below protocol 24, and about what those have stored.

// olderTarget makes the responses through a link those of a cluster below protocol 24, until it is upgraded.
type olderTarget struct {
	history  uint64 // the number of the field that announces that protocol
	upgraded atomic.Bool
}

func (s *site) playOlderTarget(history uint64) *olderTarget {
	old := &olderTarget{history: history}
	s.link.proxy.ModifyResponse = old.edit
	return old
}

func (o *olderTarget) edit(resp *http.Response) error {
	if o.upgraded.Load() || resp.StatusCode != http.StatusOK || !strings.HasSuffix(resp.Request.URL.Path, "/messages") {
		return nil
	}
	defer resp.Body.Close()
	var out bytes.Buffer
	r, readErr := zstd.NewReader(resp.Body, zstd.WithDecoderConcurrency(1))
	w, writeErr := zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1))
	if err := errors.Join(readErr, writeErr); err != nil {
		return err
	}
	defer r.Close()
	var fields map[uint64]cbor.RawMessage
	if err := cbor.NewDecoder(r).Decode(&fields); err != nil {
		return err
	}
	delete(fields, o.history)
	err := errors.Join(cbor.NewEncoder(w).Encode(fields), w.Close())
	resp.Header.Del("Content-Length")
	resp.Body, resp.ContentLength = io.NopCloser(&out), int64(out.Len())
	return err
}

func wantTooOld(t *testing.T, err error, side string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "the "+side+"'s cluster is too old") || !strings.Contains(err.Error(), "upgrade finish") {
		t.Errorf("a mirror with an older %s: %v", side, err)
	}
}

// A target of 0.5.0 whose upgrade is open responds as one of 0.4.0 does.
func TestSourceRefusesAnOlderTargetUntilItIsUpgraded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, simcluster.Options{Nodes: 1})
		old := target.playOlderTarget(10)
		source.put("first", []byte("1"))
		_, err := source.admin.SetMirror(t.Context(), bucket, settings())
		wantTooOld(t, err, "target")
		old.upgraded.Store(true)
		source.addMirror()
		source.awaitSent()

		old.upgraded.Store(false) // as for a mirror from before the source's upgrade
		source.put("second", []byte("2"))
		source.awaitFailure("the target's cluster is too old")
		if _, err := target.node().Stat(t.Context(), bucket, "second"); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("the older target has got a point: %v", err)
		}
		old.upgraded.Store(true)
		source.awaitSent()
		target.inode("second")
	})
}

func TestSiteRefusesAnOlderTarget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		target.playOlderTarget(8)
		_, err := source.operator().Send(t.Context(), api.SiteMirror{Remote: "other", EverySeconds: every.Seconds()})
		wantTooOld(t, err, "target")
	})
}

func TestTargetRefusesAnOlderSource(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		type fields = map[uint64]any
		z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		Must(t, err)
		message := func(f fields) []byte {
			plain, err := cbor.Marshal(f)
			Must(t, err)
			return z.EncodeAll(plain, nil)
		}
		target := newSite(t, simcluster.Options{Nodes: 1})
		ctx, far := t.Context(), target.clientAs(target.mirrors)
		_, err = far.SendMirrorMessage(ctx, bucket, message(fields{1: 1, 2: "source/1", 13: fields{}}), false) // a commit of 0.3.0
		wantTooOld(t, err, "source")

		Must(t, errors.Join(target.admin.Grant(ctx, "far", api.Grant{Bucket: bucket, Role: "none"}),
			target.admin.ChangeSite(ctx, api.SiteChange{Accept: new(terms())})))
		_, err = far.SendSiteMessage(ctx, message(fields{1: 1, 10: fields{1: fields{}}})) // a confirmation of 0.4.0
		wantTooOld(t, err, "source")
	})
}

func TestFirstOfferTakesTheTermsOf040OutOfTheSettings(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var parts testhook.Parts // of the node that has started last, which is the target's
		hooks := testhook.Hooks[*replication.Node, replication.Config]{
			Starting: func(_ *replication.Node, _ replication.Config, p testhook.Parts) { parts = p }}
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1,
			Context: func(ctx context.Context) context.Context { return testhook.With(ctx, hooks) }})
		ctx := t.Context()
		source.store(bucket, "old")
		source.store("small", "one")
		Must(t, errors.Join(second(source.admin.SetQuota(ctx, "small", api.Quota{Bytes: 10 << 10})), source.sendAll()))
		target.awaitStored(bucket, "old")
		target.awaitStored("small", "one")
		target.rehearse(key) // which leaves the smaller quota in the settings

		target.link.whileClosed(func() {
			var records []namespace.Mirror
			Must(t, parts.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
				records, err = v.Mirrors()
				return err
			}))
			for _, m := range records {
				m.Target = namespace.SiteTarget{}
				Must(t, second(parts.Coord.Apply(ctx, object.Control, &namespace.Command{Mirror: &namespace.MirrorOp{Put: &m}})))
			}
			Must(t, errors.Join(second(target.admin.SetQuota(ctx, bucket, terms().Quota)),
				target.node().SetSnapshotSchedule(ctx, bucket, replication.SnapshotSchedule(terms().Schedule))))
			if b := target.configuration().Buckets[bucket]; b.Quota != terms().Quota || b.Snapshots != terms().Schedule {
				t.Fatalf("the terms are not in the settings: %+v", b)
			}
		})
		large := strings.Repeat("x", 500<<10)
		Must(t, second(source.admin.SetQuota(ctx, "small", api.Quota{})))
		source.store("small", large)
		target.awaitStored("small", large)
		simcluster.Eventually(t, "the terms to leave the settings", func() error {
			if b := target.configuration().Buckets[bucket]; b.Quota != (api.Quota{}) || b.Snapshots != (api.SnapshotSchedule{}) {
				return fmt.Errorf("they are %+v", b)
			}
			return nil
		})
	})
}
