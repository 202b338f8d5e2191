package protect_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fields is a part of a message, by the CBOR keys of mirror/wire.go.
type fields = map[int]any

const (
	phaseFiles  = 4
	phaseFinish = 6
	openNew     = 2
	openHeld    = 4
)

// faultySource takes the place of a target's source, and sends messages that no release does.
type faultySource struct {
	target     *site
	name       string
	point      object.TxID
	generation uint64
}

// beginFaultyPoint brings a target to its source's state, cuts that source off, and begins a point.
func beginFaultyPoint(source, target *site) *faultySource {
	source.addMirror()
	source.awaitSent()
	target.link.closed.Store(true)
	cluster, err := hex.DecodeString(source.node().ClusterID())
	Must(target.t, err)
	f := &faultySource{target: target, name: fmt.Sprintf("%s/%s", cluster, source.inode("")), point: object.TxID{1}}
	state, err := f.send(fields{})
	Must(target.t, err)
	state, err = f.send(fields{11: fields{1: state.Base, 2: f.point, 5: true}})
	Must(target.t, err)
	f.generation = state.Generation
	return f
}

type targetState struct {
	Base       object.TxID              `cbor:"2,keyasint"`
	Done       namespace.MirrorPosition `cbor:"4,keyasint"`
	Generation uint64                   `cbor:"5,keyasint"`
}

func (f *faultySource) send(request fields) (state targetState, _ error) {
	t := f.target.t
	request[2] = f.name
	response, err := f.target.node().ReceiveMirrorMessage(t.Context(), bucket, wireMessage(t, request))
	if err != nil {
		return state, err
	}
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return state, err
	}
	defer z.Close()
	if response, err = z.DecodeAll(response, nil); err == nil {
		err = cbor.Unmarshal(response, &state)
	}
	return state, err
}

func (f *faultySource) apply(phase uint8, ops ...fields) error {
	return second(f.send(fields{12: fields{1: f.generation, 2: namespace.MirrorPosition{Phase: phase}, 3: ops}}))
}

// fileOp returns the operation that opens a file, and gives it some content.
func fileOp(key string, open int, content string) fields {
	sum := sha256.Sum256([]byte(content))
	return fields{1: key, 3: fields{1: object.TypeRegular, 5: len(content)}, 4: open, 7: true,
		6: []fields{{2: len(content), 3: []byte(content), 4: sum[:]}}}
}

func TestRequestThatOutlastsTheSettlingCannotReplaceARetainedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.lock(replication.Retention{Mode: object.Compliance, Days: 30})
		source.put("record", []byte("genuine"))
		f := beginFaultyPoint(source, target)
		want := target.history()

		var slow []fields
		for i := range 300 {
			slow = append(slow, fileOp(fmt.Sprintf("z%d/filler", i), openNew, "data"))
		}
		late := make(chan error, 1)
		go func() { late <- f.apply(phaseFiles, append(slow, fileOp("record", openNew, "other"))...) }()
		simcluster.Eventually(t, "the start of the request", func() error {
			state, err := f.send(fields{})
			if err == nil && state.Done.Phase != phaseFiles {
				err = fmt.Errorf("the transfer is at %+v", state.Done)
			}
			return err
		})
		Must(t, f.apply(phaseFinish, fields{3: fields{1: object.TypeDirectory, 2: 0o755}}))
		lateErr := <-late
		Must(t, second(f.send(fields{13: fields{1: f.point, 2: f.generation, 4: every, 6: false}}))) // under the generation that it knows

		if got := target.history(); !slices.Contains(got, want[0]) {
			t.Errorf("the target has lost %s, and has %s", want[0], got[0])
		}
		wantError(t, lateErr, "superseded")
	})
}

func TestStashRefersOnlyToCurrentFilesOfItsBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		ctx, n := t.Context(), target.node()
		source.setVersioning(true)
		older := source.node().VersionOf(ctx, bucket, source.put("key", []byte("old")))
		source.put("key", []byte("new"))
		f := beginFaultyPoint(source, target)
		Must(t, second(n.CreateBucket(ctx, "beside", "")))
		beside, err := n.Put(ctx, "beside", "key", strings.NewReader("own"), replication.PutOptions{Size: 3})
		Must(t, err)
		version, err := n.StatVersion(ctx, bucket, "key", older)
		Must(t, err)

		writeThrough := func(file object.InodeID) error {
			id := fmt.Sprint(uint64(file))
			reference := fmt.Sprint(".bucketdb-mirror-", f.point, "/reference-", file)
			Must(t, f.apply(phaseFiles, fields{1: reference, 3: fields{1: object.TypeSymlink, 5: len(id), 11: id}, 4: openNew, 7: true}))
			write := fileOp("link-"+id, openHeld, "bad")
			write[2] = file
			return f.apply(phaseFiles, write)
		}
		for says, file := range map[string]object.InodeID{"a file of another bucket": beside.Inode.ID, "a noncurrent version": version.Inode.ID} {
			if err := writeThrough(file); err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("a reference to %s: %v", says, err)
			}
		}
		now, err := n.GetAttr(ctx, beside.Inode.ID)
		Must(t, err)
		if now.Nlink != 1 || now.Version != beside.Inode.Version {
			t.Errorf("the file of the other bucket has become %+v", now)
		}
		Must(t, writeThrough(target.inode("key")))
	})
}
